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
0	\\x62a70e73992d32176ea78fdc200b732d	1799105344394475	26	\N	\N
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
0	0	0	2027-01-04 23:29:03.826969+00	\N
1	0	1799105344394475	2027-01-04 23:29:04.39448+00	\N
24	24	1799105344394475	2027-01-04 23:29:05.541204+00	\\x4b4e01025c0000000100180000000000402b3c6b170000000000000070a4d933d6cf5653dd407da293cb427a2e308f8030009733b4316539636637333464393164386161626363633515150101d9247b226964223a2266696c6c65722d39222c22616374696f6e223a2275706461746564227d9d0b0a0200ffc401c00090a0a00000910000000000
25	25	1799105344394475	2027-01-04 23:29:05.624627+00	\\x4b4e0102150000000100190000000000402b3c6b1800000000000000dd407da260d78860224c2a8e92cb427a2e308f856000922acb4319911b6bdd53b8000000
26	26	1799105344394475	2027-01-04 23:29:05.641527+00	\\x4b4e01020c00000001001a0000000000402b3c6b1900000000000000224c2a8e75c2df8fc80bb69192cb427a2e308f868000910200000000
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
echo	1	0	0	0	0	f	2027-01-04 23:29:04.661+00
filler	10	0	0	0	0	f	2027-01-04 23:29:04.73+00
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
167896410693907	0	0	\\x81a46e6f7465da038446726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e20
1799105344394475	2	0	\\xad945b68134b1cc6ff3b696ca5a28556b4f4a55d441f746d36d9749350a456444530e21115fb6037bb130d8d4d9bb40adea81742112f9b34d1443de7e0a5962aea43552a88aeb7f3d213291c0e6aad288aa2c68a888878696567762b85407d681e3ebeddeffbcd4c269959becabb62e5c2258b19a09f9387a6540f64eb84e3b174dfa2d25859c3933f7a1f2d7baefe2df1a2cf2e083e4e921d9813dc7e89f33914ccb9242c4abce8927c5828176cf62aa7837739aa2a799b535797e876da9d957e9f88dd3216d5cc9ca2beda6df36d8797028c1ad06e3484438d5c44de8495d6200e57fac3186fc3355b367bc8386a2c4ecb9e7e83f2f483aa6a1d903c27f95b70988bb4849a26629dbc223b7c7e697436186765c9f352535330204b2d8150e3442cc0d8a85f7b33ce02b4a4a6aaea91bedae8c7c9dd6dc6afa82528df6683ccd085f8482c7999c76ed92f3a04c5cd2b2e49f2c9b2eccc0c5d18991e4b4c671ecddace0614d6c3fa03c1200e736e761e2bc9fa57623d6c6b9322b56085dd1983f8885afaf045becb7bfb289abc0ba0c0ea0f04b1c27ce87ef260a83d6d61926f4ea72e0a54af126f46157abdc018df86a2e70c6280b4a8be22fea339983686e151bbc9a86ff559a8a688ff949bb1a3fd26d34b7a546f12ff3937e340074ce619e951cd12ff253723a04326b337abaf8d6a94f8afb91927524de604e9513d45fcf7dc4c158a9bcc35d2a37a8bf8e1dc8c88122633407a549f11df664663f7da858e98c117d2a33a4cfc1e331acbb851ca0c52eff43da0fa17f1fbcc483beeb56c2cf9a762ebade28aece69e94fe873d680188d6ddd927de285c8e2f057b6992981bfadfbdbeb3b979cdca9dddcd3dec8fc48eaeb2a7d6cefeda617e108aef16f9baa646d29c7d4663d7e1c1f2c208973ff37e43f5dc1ae3da5a5d3f7a0426e2581af7c23887f10e42858500884ebdbb1e18981db972b0a3d45b3708457104f1bc3358de14020bcab4daee43d5fb36e860fa6aa39fa79dac07c8585e43a6b83d0e009a96c91f39c15e2f592bbdfed764cfd2e3f39b34c35ccca3f7410f0030a8c8b81c2a10006339606453f52cef98f1540200f9b4c848560a54ff7a87fe34de2d00006bb99ef388b66a1080d5a6fb6663ac3200786cf40b68092a9f6627fdb77ed59ef4ee996b8ea5ebd69dbeb7b7ccdb19dcb0217dbbfb65a4fedb4f
1799105344394475	2	-1	\\x7b2265706f6368223a313739393130353334343339343437352c226e756d626572223a322c22736571223a32342c226b696e64223a2266696c65222c227061796c6f616446696c6573223a5b3136373839363431303639333930375d2c22706f736974696f6e223a32342c227061727473223a317d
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
0	945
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


