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
0	\\xb9ae0b5d26b60e8afa82a2105c8b9511	1799030425095359	26	\N	\N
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
0	0	0	2027-01-04 02:40:24.466346+00	\N
1	0	1799030425095359	2027-01-04 02:40:25.095366+00	\N
24	24	1799030425095359	2027-01-04 02:40:26.200577+00	\\x4b4e010255000000010018000000000099063b6b17000000000000000899934f22820cc5384ddf0a93cb427a2de91ca570009733b4386436353562653430663166396661303536353115150101d9247b226964223a2266696c6c65722d39222c22616374696f6e223a2275706461746564227d970b0a0200ffc401c000000000
25	25	1799030425095359	2027-01-04 02:40:26.265579+00	\\x4b4e010215000000010019000000000099063b6b1800000000000000384ddf0a8b56ca069576ab0192cb427a2de91ca96000922acb431990d5a5b63308000000
26	26	1799030425095359	2027-01-04 02:40:26.286404+00	\\x4b4e01020c00000001001a000000000099063b6b19000000000000009576ab019bd7c747bb01d72a92cb427a2de91caab000910200000000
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
filler	10	0	0	0	0	f	2027-01-04 02:40:25.363+00
echo	1	0	0	0	0	f	2027-01-04 02:40:25.311+00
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
13356508086458	0	0	\\x81a46e6f7465da038446726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e20
1799030425095359	2	0	\\xa5945f6c14451cc77f3bd7a3475aea99d284a646715530914d77ef76f7762b31b5c69048b46a249a5422dbdb3d7ae1e02ed7d60750d2f8e742d0c2eefd511b48a084921422e1419a682aae52a0e1d82ac412204d5134b62a35818009bcd4ecccce917d694c7a0fdf7c6f3fdfefccecdccdac7fbdfd95579f5ff72203e433b8a776edb227369eda670d945f6834278746a2a1abeb6e9807785e52752116e58c98c073a2a275724a27af70baa62852548ca842445f29f211598a0a4a546e16a2b2dc2c4aaa2aa9cd3131a1ebf1b8603aabc3e5b6eddc9f8f6c6d858a01fbdb2dd9f436ae3bde65e8bd2923db9cc81ac676a3f5ddad2dee28a6952759e3a057320e8269da05281dd5123d4696ebee496716bd48cd88484a3c2a55e6828597553aa66532a9645ceb49a6b72d7a76ba450f7665e1d9ed926d9ae667e5b6dceda5c37dde8f6717497d2803cedc99fcbc55fa4ad16549ea34443e2124d484c64bb224387367e61bac620373f5c91d6c52675bd844329532b29ccaae61b5b8fb3e6c0bdb9bd1b51e4367dfb7203f6f365ef9ad7aa678eb185aba1320144c245386ce8c0d8c942fe70602ccf5fe7377be1489dec69ea2c7dd78c81b9f47d768a3b0c76d103d80fd598a6c5f474053149cc439a2a3d88f53e4ef44d0340517718ee824f6e729f277a2e8170a66708ee81cf61728f277447483828ff7baef43f453ec2728f27724f43b0587708ee830f63f51e4efc8e88f0ac0391beb38d64b15e4dbb7189aa5e073cb5d1bd141ec7fa6c83f8f82feaa009cb3b18e63bd5c41be7954749382699c233a8bfd158aec7ded81cdef2cabdff4fd377d7f3b4fd5ba7fd8fe0040aee3f447b15335ebc776aa3f10527c263de9583bbe587de7b599eab70afa7bf75e7eace97a7028fceb243705f563e1af8fd76c5c3552b7fbfe0787c26f7f527a78c98a892dcf2ea9dc56272a4760d16792de080b9fc4d308d5d4002032ef910c30b0aafb647fa1b1bd630ac27904f9aac346bc2b0d01e4f4f21320ffd30705a6dc96fbf7a1c14d004e60169cfa5d7900b06da77a7e3f3bbafc4d6df602ed1e2167e77fb61966a88a5c062700804161ef6658810098c0871eab735995e57d5b0e00d524c86c0892c2da07cf90e53d7b0e00822b5dfe3422a9560410e45ddfe58dd504003f7af9100941c7f4f0d15caaa958774d1f9542b1f6805c7af48dbdfb4561f34b771b6e7e57fb1f
1799030425095359	2	-1	\\x7b2265706f6368223a313739393033303432353039353335392c226e756d626572223a322c22736571223a32342c226b696e64223a2266696c65222c227061796c6f616446696c6573223a5b31333335363530383038363435385d2c22706f736974696f6e223a32342c227061727473223a317d
\.


--
-- Data for Name: store; Type: TABLE DATA; Schema: kron; Owner: postgres
--

COPY kron.store (version) FROM stdin;
2
\.


--
-- Data for Name: witness; Type: TABLE DATA; Schema: kron; Owner: postgres
--

COPY kron.witness (id, xact) FROM stdin;
0	897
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


