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
0	\\x58e1ca9f283c460ea87e30007d562f50	1799460488915660	26	\N	{"dropped":[],"ranges":[],"lostRows":0,"staleness":{"nodeId":0}}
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
0	0	0	2027-01-09 02:08:08.743913+00	\N
1	0	1799460488915660	2027-01-09 02:08:08.915665+00	\N
24	24	1799460488915660	2027-01-09 02:08:09.397649+00	\\x4b4e01025c00000001001800000000008896416b1700000000000000025c09b47eb00a4fe9eaf1be93cb427a2f83408b40009733b4653535666362346361666266356165626237353215150101d9247b226964223a2266696c6c65722d39222c22616374696f6e223a2275706461746564227d9d0b0a0200ffc401c00090a0a00000910000000000
25	25	1799460488915660	2027-01-09 02:08:09.424325+00	\\x4b4e01021500000001001900000000008896416b1800000000000000e9eaf1be6964efbca33730de92cb427a2f83408cf000922acb431992662ceaab3c000000
26	26	1799460488915660	2027-01-09 02:08:09.433371+00	\\x4b4e01020c00000001001a00000000008896416b1900000000000000a33730de695df2d9f535595592cb427a2f83408d8000910200000000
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
echo	1	0	0	0	0	f	2027-01-09 02:08:09.007+00
filler	10	0	0	0	0	f	2027-01-09 02:08:09.054+00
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
59122923296895	0	0	\\x81a46e6f7465da038446726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e20
1799460488915660	2	0	\\xa594496813511cc6fff3d2d8d68a06b560d5830e6ea0219364b24c09522bea41b02eb85f3a99cc683026256d3d54ac154b11b475923645a9a21595aa6845f4222ee37a30a6285a6b5d8955d4d6051515f510c97bf32a73294273f8f832bfef7bffc94cde5bbcbc6cc9d2798b1630403eed4da37ce9339b67b5c5f627e717c59539fda77cbd0b5fa987647fc0ef579c9255163c9295774876ab203a1c56bb2038fc9c28705ec53985e71c6e97d3ee75ba6d82ddcddbbc4ede21d838c1c3092e415053332dc9d21adbce92e8611834a05dde148d84ad95d24639501d92a336252acb3572c996cdc5d945d4589c64c3e57a295c0eaaaa3543e2a4a854c9516b6555a462b8f718500421c00bdec15130f45d254e891515a1a024560523e1e10ea70fe8df33197ab896d054556d4d96367ccd3f51a7bf39ad85d47797406aa0279e8925cecb2e9722f9794954fc8a4b94fd7e8fcb911ae8c914c65a0a99de695bd960802d669560282447ad023b8715a5eccf618bd9ea8a80582507d86d318867d4a2c77db9137d93bfa2fc5a803cb3120cc901e67e777fefbee6fd26a6b3e9deb54e9ee865ec299a9a8de7e9eb73e82d6dbcc029a2fdd83fa0483374ece83d053bf666a710adc7be9b2263c781062868c239a22af63d14193b4ef49182369c237a10fb5e8a8c1d1e7da6a003e7889ec3fe2945c68e0b7da1a00be7883ec0fe3945c68e1b7da3208d7344fbb07f4991b1e341df29f88073443f933e45c68e17fda4e027ce11fd8d7d1f45c68e807e51b043c5ef076b3dd63714696d65a60de1a377d3d7b6afe9397ccb95fdc3369a001ad6dfa8f75c2958dcdd6ed149cbec48b719567c9898bacd5fb8d89af63ebaba60d24bf3b13b676bf63c8371372d6bd2770ecdf22d1cdd51cbc1b655b6a5f913ba36cd6bdd458faad7835b60b85b929e07436fc41b08151400207dac060ccca8bcd0d85c54b6fe1958e208e23947656963044c2855cd7581fb531d3433c9d2861f63dacb0152a677901ab72b0e009a96cacd1c602f8d5f2dbebb4bbbc7c9d6f9cf36c31cc9216741270030c8a21f0c85088031d5e96c7496e534e9dfc603402e0932cbcca4e0fb770d35ead7e60280794a964f4724558200cc5cd6cbfa5a930020a9e7f348081e36beaa65cf8fd4de5c2acf3cad5db975c696d3abafaf6b4bace59ffc61bf8f18fb17
1799460488915660	2	-1	\\x7b2265706f6368223a313739393436303438383931353636302c226e756d626572223a322c22736571223a32342c226b696e64223a2266696c65222c227061796c6f616446696c6573223a5b35393132323932333239363839355d2c22706f736974696f6e223a32342c227061727473223a317d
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
0	958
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


