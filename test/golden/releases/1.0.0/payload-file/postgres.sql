--
-- PostgreSQL database dump
--


-- Dumped from database version 15.18 (Debian 15.18-0+deb12u1)
-- Dumped by pg_dump version 15.18 (Debian 15.18-0+deb12u1)

SET statement_timeout = 0;
SET lock_timeout = 0;
SET idle_in_transaction_session_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SELECT pg_catalog.set_config('search_path', '', false);
SET check_function_bodies = false;
SET xmloption = content;
SET client_min_messages = warning;
SET row_security = off;

--
-- Name: kron; Type: SCHEMA; Schema: -; Owner: postgres
--

CREATE SCHEMA kron;


ALTER SCHEMA kron OWNER TO postgres;

--
-- Name: notify_kron(); Type: FUNCTION; Schema: kron; Owner: postgres
--

CREATE FUNCTION kron.notify_kron() RETURNS trigger
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    AS $$ begin perform pg_catalog.pg_notify(('kron_outbox_' || tg_table_schema)::name, ''); return null; end $$;


ALTER FUNCTION kron.notify_kron() OWNER TO postgres;

--
-- Name: relay_exchange(bigint, boolean, jsonb, jsonb, bytea); Type: FUNCTION; Schema: kron; Owner: postgres
--

CREATE FUNCTION kron.relay_exchange(leader_epoch bigint, is_leader boolean, cursors jsonb, headers jsonb, data bytea) RETURNS TABLE(kind text, connection text, number bigint, consumed bigint, bytes bytea)
    LANGUAGE plpgsql
    SET search_path TO 'pg_catalog', 'pg_temp'
    SET enable_seqscan TO 'off'
    SET enable_bitmapscan TO 'off'
    SET jit TO 'off'
    SET plan_cache_mode TO 'force_generic_plan'
    AS $$
    declare
      item record;
      start int := 1;
      known text[] := array(select jsonb_array_elements(cursors) ->> 'connection');
      existing text[];
    begin
      if is_leader then existing := array(select id from "kron".relay_connection where epoch = leader_epoch);
      else existing := array(select id from "kron".relay_connection where epoch = leader_epoch and id = known[1]);
      end if;

      for item in select * from jsonb_to_recordset(headers) h (connection text, number bigint, consumed bigint, size int) loop
        if item.connection = any(existing) then
          insert into "kron".relay_chunk values (item.connection, not is_leader, item.number, item.consumed, substr(data, start, item.size))
            on conflict do nothing;
          perform pg_notify('kron_' || case when is_leader then item.connection else leader_epoch::text end, '');
        end if;
        start := start + coalesce(item.size, 0);
      end loop;

      for item in select * from jsonb_to_recordset(cursors) r (connection text, first bigint, next bigint) where r.first < r.next loop
        delete from "kron".relay_chunk c
          where c.connection = item.connection and to_leader = is_leader and c.number >= item.first and c.number < item.next;
      end loop;

      return query select 'chunk', unread.* from jsonb_to_recordset(cursors) r (connection text, next bigint), lateral (
        select c.connection, c.number, c.consumed, c.bytes from "kron".relay_chunk c
        where c.connection = r.connection and to_leader = is_leader and c.number >= r.next order by c.number) unread;
      return query select case when k is null then 'opened' else 'removed' end, coalesce(k, e), 0::bigint, 0::bigint, null::bytea
        from unnest(known) k full join unnest(existing) e on k = e where k is null or e is null;
    end $$;


ALTER FUNCTION kron.relay_exchange(leader_epoch bigint, is_leader boolean, cursors jsonb, headers jsonb, data bytea) OWNER TO postgres;

SET default_tablespace = '';

SET default_table_access_method = heap;

--
-- Name: head; Type: TABLE; Schema: kron; Owner: postgres
--

CREATE TABLE kron.head (
    id integer DEFAULT 0 NOT NULL,
    uuid bytea NOT NULL,
    epoch bigint DEFAULT 0 NOT NULL,
    seq bigint DEFAULT 0 NOT NULL,
    address text,
    dropped text,
    CONSTRAINT head_id_check CHECK ((id = 0))
);


ALTER TABLE kron.head OWNER TO postgres;

--
-- Name: history; Type: TABLE; Schema: kron; Owner: postgres
--

CREATE TABLE kron.history (
    series text NOT NULL COLLATE pg_catalog."C",
    first_seq bigint NOT NULL,
    last_seq bigint NOT NULL,
    rows integer NOT NULL,
    outcomes integer NOT NULL,
    min_ms bigint NOT NULL,
    max_ms bigint NOT NULL,
    min_run bigint NOT NULL,
    max_run bigint NOT NULL,
    age_ms bigint NOT NULL,
    terms bytea NOT NULL,
    block bytea NOT NULL
)
WITH (vacuum_truncate='false', toast.vacuum_truncate='false');
ALTER TABLE ONLY kron.history ALTER COLUMN terms SET STORAGE MAIN;
ALTER TABLE ONLY kron.history ALTER COLUMN block SET STORAGE EXTERNAL;


ALTER TABLE kron.history OWNER TO postgres;

--
-- Name: lease; Type: SEQUENCE; Schema: kron; Owner: postgres
--

CREATE SEQUENCE kron.lease
    START WITH 0
    INCREMENT BY 1
    MINVALUE 0
    NO MAXVALUE
    CACHE 1;


ALTER TABLE kron.lease OWNER TO postgres;

--
-- Name: log; Type: TABLE; Schema: kron; Owner: postgres
--

CREATE TABLE kron.log (
    "position" bigint NOT NULL,
    last bigint NOT NULL,
    epoch bigint NOT NULL,
    created_at timestamp with time zone DEFAULT clock_timestamp() NOT NULL,
    frames bytea
)
WITH (vacuum_truncate='false', toast.vacuum_truncate='false');
ALTER TABLE ONLY kron.log ALTER COLUMN frames SET COMPRESSION lz4;


ALTER TABLE kron.log OWNER TO postgres;

--
-- Name: outbox; Type: TABLE; Schema: kron; Owner: postgres
--

CREATE TABLE kron.outbox (
    id bigint NOT NULL,
    created_at timestamp with time zone DEFAULT clock_timestamp() NOT NULL,
    job json NOT NULL,
    error text
);


ALTER TABLE kron.outbox OWNER TO postgres;

--
-- Name: outbox_id_seq; Type: SEQUENCE; Schema: kron; Owner: postgres
--

ALTER TABLE kron.outbox ALTER COLUMN id ADD GENERATED ALWAYS AS IDENTITY (
    SEQUENCE NAME kron.outbox_id_seq
    START WITH 1
    INCREMENT BY 1
    NO MINVALUE
    NO MAXVALUE
    CACHE 1
);


--
-- Name: queue_counts; Type: TABLE; Schema: kron; Owner: postgres
--

CREATE TABLE kron.queue_counts (
    name text NOT NULL,
    waiting integer NOT NULL,
    scheduled integer NOT NULL,
    running integer NOT NULL,
    retrying integer NOT NULL,
    dead integer NOT NULL,
    is_paused boolean NOT NULL,
    oldest_due_at timestamp with time zone
)
WITH (vacuum_truncate='false');


ALTER TABLE kron.queue_counts OWNER TO postgres;

--
-- Name: relay_chunk; Type: TABLE; Schema: kron; Owner: postgres
--

CREATE UNLOGGED TABLE kron.relay_chunk (
    connection text NOT NULL,
    to_leader boolean NOT NULL,
    number bigint NOT NULL,
    consumed bigint NOT NULL,
    bytes bytea
)
WITH (toast_tuple_target='8160', vacuum_truncate='false', toast.vacuum_truncate='false');
ALTER TABLE ONLY kron.relay_chunk ALTER COLUMN bytes SET STORAGE EXTERNAL;


ALTER TABLE kron.relay_chunk OWNER TO postgres;

--
-- Name: relay_connection; Type: TABLE; Schema: kron; Owner: postgres
--

CREATE UNLOGGED TABLE kron.relay_connection (
    epoch bigint NOT NULL,
    id text NOT NULL
)
WITH (vacuum_truncate='false');


ALTER TABLE kron.relay_connection OWNER TO postgres;

--
-- Name: snapshot; Type: TABLE; Schema: kron; Owner: postgres
--

CREATE TABLE kron.snapshot (
    epoch bigint NOT NULL,
    number integer NOT NULL,
    part integer NOT NULL,
    bytes bytea NOT NULL
)
WITH (vacuum_truncate='false', toast.vacuum_truncate='false');
ALTER TABLE ONLY kron.snapshot ALTER COLUMN bytes SET STORAGE EXTERNAL;


ALTER TABLE kron.snapshot OWNER TO postgres;

--
-- Name: store; Type: TABLE; Schema: kron; Owner: postgres
--

CREATE TABLE kron.store (
    version integer NOT NULL
);

ALTER TABLE ONLY kron.store REPLICA IDENTITY FULL;


ALTER TABLE kron.store OWNER TO postgres;

--
-- Name: witness; Type: TABLE; Schema: kron; Owner: postgres
--

CREATE UNLOGGED TABLE kron.witness (
    id integer DEFAULT 0 NOT NULL,
    xact bigint DEFAULT txid_current() NOT NULL,
    CONSTRAINT witness_id_check CHECK ((id = 0))
);


ALTER TABLE kron.witness OWNER TO postgres;

--
-- Data for Name: head; Type: TABLE DATA; Schema: kron; Owner: postgres
--

COPY kron.head (id, uuid, epoch, seq, address, dropped) FROM stdin;
0	\\xa8f0976f0e1052345cc153dd11e2fecb	1799089986441093	26	\N	\N
\.


--
-- Data for Name: history; Type: TABLE DATA; Schema: kron; Owner: postgres
--

COPY kron.history (series, first_seq, last_seq, rows, outcomes, min_ms, max_ms, min_run, max_run, age_ms, terms, block) FROM stdin;
\.


--
-- Data for Name: log; Type: TABLE DATA; Schema: kron; Owner: postgres
--

COPY kron.log ("position", last, epoch, created_at, frames) FROM stdin;
0	0	0	2027-01-04 19:13:05.25389+00	\N
1	0	1799089986441093	2027-01-04 19:13:06.457722+00	\N
24	24	1799089986441093	2027-01-04 19:13:08.508209+00	\\x4b4e01025c000000010018000000000042ef3b6b1700000000000000adffdae54b737ede424c3dc693cb427a2e21ea39b0009733b4396462663734313939383865383065353638323715150101d9247b226964223a2266696c6c65722d39222c22616374696f6e223a2275706461746564227d9d0b0a0200ffc401c00090a0a00000910000000000
25	25	1799089986441093	2027-01-04 19:13:08.631941+00	\\x4b4e010215000000010019000000000042ef3b6b1800000000000000424c3dc673a6fe586082a98f92cb427a2e21ea417000922acb4319910d1e3e3e20000000
26	26	1799089986441093	2027-01-04 19:13:08.670907+00	\\x4b4e01020c00000001001a000000000042ef3b6b19000000000000006082a98fa092a40c8635b51392cb427a2e21ea43c000910200000000
\.


--
-- Data for Name: outbox; Type: TABLE DATA; Schema: kron; Owner: postgres
--

COPY kron.outbox (id, created_at, job, error) FROM stdin;
\.


--
-- Data for Name: queue_counts; Type: TABLE DATA; Schema: kron; Owner: postgres
--

COPY kron.queue_counts (name, waiting, scheduled, running, retrying, dead, is_paused, oldest_due_at) FROM stdin;
filler	10	0	0	0	0	f	2027-01-04 19:13:07.106+00
echo	1	0	0	0	0	f	2027-01-04 19:13:06.977+00
\.


--
-- Data for Name: relay_chunk; Type: TABLE DATA; Schema: kron; Owner: postgres
--

COPY kron.relay_chunk (connection, to_leader, number, consumed, bytes) FROM stdin;
\.


--
-- Data for Name: relay_connection; Type: TABLE DATA; Schema: kron; Owner: postgres
--

COPY kron.relay_connection (epoch, id) FROM stdin;
\.


--
-- Data for Name: snapshot; Type: TABLE DATA; Schema: kron; Owner: postgres
--

COPY kron.snapshot (epoch, number, part, bytes) FROM stdin;
226701581964351	0	0	\\x81a46e6f7465da038446726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e20
1799089986441093	2	0	\\xa5946f6813671cc77ff7a4592ad52e128555a1b4876c2f34e692bbde25add45a15371ceb708a8815bc244f34346b42dafa423771a3d63f68b9a4adae53e62aaef80fad5211b4c66bab20a4a9be914e5637ec103a5f68f0852ffc57b9e7b9a772af3a685e7cf9de7dbedfe777b9e479d66fa8fbe6db55ebd672403f3ded73578c6d7afdd58954777675496a5e697575d9a32f27b453aa5709fa2429e8564322764b8188ea0e8a61ecf6ab5851bd8a5f0d62a94c127c7285e8f58bb2c72b7bc58047947c158ae80906e5901892b096fbc299adddbdbcfcbfb107306d40cf3424e38deea6d04e1c6e89e1a42792c47837aed9f57d2559464ba5697848305b4302689ade015de7d548334eba9b9ae389d93f665894655911f0f43098e1c1ba2ea889442c1a529ba3f1c6d9cf67afe9e39b9961bedea56b9a762c5bdbf672ceb97de64fa87792feb3401fe4f28bd253a9aefe40381851246f20e0f763bf802b64bf4fc9e5174d2d4c752ee41e2dd9c347c37c251f89c66238e90ef0cb7835647c23be926f4984d5661ce67f4c417a4a2bf9f35fc7cfedfdb7d09cbd0085f6483486c3dce1539981fe83dd36aee7e66bed9244f509f10c951bf142737d01fdce1aa7078c06d521e28f30a45b3a5e749a81f72447f5c82da3dfce90b5e3436718c8901cd5bbc46b0c593b22ea65e039c951dd9f31e6a419b27624749681cb24477590f84e86ac9d0a749e8177244755bb6dcc39c690b523a38b0cdc2739aa7f13ff0b43d68e822e31f0936eac4d354dfcaf0c593b7ed4c7c030c9511d25fe2443d64e005d65204f7254df12ff1b43fa893adb8ec135e5aec1951b57bb3ca3c61ff6a80da06deb70ab92295a9faff9214149e7d2f8c3676f5c13cbb20d4f1fc742d991d8f6078bffb1ff3170e8af4de3e0bae33c9b3f1e2f766e90ea07bf7b3c7fe27dd6f1d96843d58b5a7666dd9bde02b3df95ec5498612f0e2354540480e8e42a0138f8bce9dad18e92baade3e04c2348179cc1a19d71b0a15c8b300af2f37dd0c1656bdb5e7ddab31d20679b849ceb601a00743de7983ac90f2cd8ac4e8eb06e2fdd3dffb3cd71170ae87170150038e434cf865204c0d90e99acd86005c7cdab0500e0a0416e9b9d16567cbc87bacd7bd500602f33f87244533508c02e18bed15c6b31008c99f9421a82bdc5550796d63f1df964b2d571a53592bad1ebc54b4aaf7f3dfe84af7fd337b2e503
1799089986441093	2	-1	\\x7b2265706f6368223a313739393038393938363434313039332c226e756d626572223a322c22736571223a32342c226b696e64223a2266696c65222c227061796c6f616446696c6573223a5b3232363730313538313936343335315d2c22706f736974696f6e223a32342c227061727473223a317d
\.


--
-- Data for Name: store; Type: TABLE DATA; Schema: kron; Owner: postgres
--

COPY kron.store (version) FROM stdin;
3
\.


--
-- Data for Name: witness; Type: TABLE DATA; Schema: kron; Owner: postgres
--

COPY kron.witness (id, xact) FROM stdin;
0	934
\.


--
-- Name: lease; Type: SEQUENCE SET; Schema: kron; Owner: postgres
--

SELECT pg_catalog.setval('kron.lease', 0, true);


--
-- Name: outbox_id_seq; Type: SEQUENCE SET; Schema: kron; Owner: postgres
--

SELECT pg_catalog.setval('kron.outbox_id_seq', 1, false);


--
-- Name: head head_pkey; Type: CONSTRAINT; Schema: kron; Owner: postgres
--

ALTER TABLE ONLY kron.head
    ADD CONSTRAINT head_pkey PRIMARY KEY (id);


--
-- Name: history history_pkey; Type: CONSTRAINT; Schema: kron; Owner: postgres
--

ALTER TABLE ONLY kron.history
    ADD CONSTRAINT history_pkey PRIMARY KEY (series, last_seq);


--
-- Name: log log_pkey; Type: CONSTRAINT; Schema: kron; Owner: postgres
--

ALTER TABLE ONLY kron.log
    ADD CONSTRAINT log_pkey PRIMARY KEY ("position");


--
-- Name: outbox outbox_pkey; Type: CONSTRAINT; Schema: kron; Owner: postgres
--

ALTER TABLE ONLY kron.outbox
    ADD CONSTRAINT outbox_pkey PRIMARY KEY (id);


--
-- Name: queue_counts queue_counts_pkey; Type: CONSTRAINT; Schema: kron; Owner: postgres
--

ALTER TABLE ONLY kron.queue_counts
    ADD CONSTRAINT queue_counts_pkey PRIMARY KEY (name);


--
-- Name: relay_chunk relay_chunk_pkey; Type: CONSTRAINT; Schema: kron; Owner: postgres
--

ALTER TABLE ONLY kron.relay_chunk
    ADD CONSTRAINT relay_chunk_pkey PRIMARY KEY (connection, to_leader, number);


--
-- Name: relay_connection relay_connection_pkey; Type: CONSTRAINT; Schema: kron; Owner: postgres
--

ALTER TABLE ONLY kron.relay_connection
    ADD CONSTRAINT relay_connection_pkey PRIMARY KEY (epoch, id);


--
-- Name: snapshot snapshot_pkey; Type: CONSTRAINT; Schema: kron; Owner: postgres
--

ALTER TABLE ONLY kron.snapshot
    ADD CONSTRAINT snapshot_pkey PRIMARY KEY (epoch, number, part);


--
-- Name: witness witness_pkey; Type: CONSTRAINT; Schema: kron; Owner: postgres
--

ALTER TABLE ONLY kron.witness
    ADD CONSTRAINT witness_pkey PRIMARY KEY (id);


--
-- Name: log_epoch_idx; Type: INDEX; Schema: kron; Owner: postgres
--

CREATE INDEX log_epoch_idx ON kron.log USING btree (epoch) WHERE (frames IS NULL);


--
-- Name: store_expr_idx; Type: INDEX; Schema: kron; Owner: postgres
--

CREATE UNIQUE INDEX store_expr_idx ON kron.store USING btree ((true));


--
-- Name: outbox notify_kron; Type: TRIGGER; Schema: kron; Owner: postgres
--

CREATE TRIGGER notify_kron AFTER INSERT ON kron.outbox FOR EACH STATEMENT EXECUTE FUNCTION kron.notify_kron();


--
-- PostgreSQL database dump complete
--


