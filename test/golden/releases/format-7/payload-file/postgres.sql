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
0	\\x377a17ef5152019a57876215593fdd3c	1799121871074997	26	\N	\N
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
0	0	0	2027-01-05 04:04:30.897693+00	\N
1	0	1799121871074997	2027-01-05 04:04:31.074999+00	\N
24	24	1799121871074997	2027-01-05 04:04:31.412143+00	\\x4b4e01025c0000000100180000000000cf6b3c6b1700000000000000f8936f224e25c4c3f030ebeb93cb427a2e40522330009733b4383263613637303039656264663435636333626315150101d9247b226964223a2266696c6c65722d39222c22616374696f6e223a2275706461746564227d9d0b0a0200ffc401c00090a0a00000910000000000
25	25	1799121871074997	2027-01-05 04:04:31.433517+00	\\x4b4e0102150000000100190000000000cf6b3c6b1800000000000000f030ebeb1345971ca8a87fd792cb427a2e4052248000922acb4319912ad021dae0000000
26	26	1799121871074997	2027-01-05 04:04:31.440657+00	\\x4b4e01020c00000001001a0000000000cf6b3c6b1900000000000000a8a87fd785af10bdd02c58d592cb427a2e405224f000910200000000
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
filler	10	0	0	0	0	f	2027-01-05 04:04:31.188+00
echo	1	0	0	0	0	f	2027-01-05 04:04:31.167+00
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
249664715767140	0	0	\\x81a46e6f7465da038446726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e2046726167696c652e20
1799121871074997	2	0	\\xa5947d4824651cc77ff3ac8b8a911e2a2552e8140567ebceceeecece8a95e7715cb09169c411c741e3cc6c2ebbb9cbfa12182712972f07caecaadda907a7d425a711715d0461dea42292ae5958e965e7db3f8abd90515d74b4b1cf338fc7fc65e0fef1e53bcfe7fb7d9ed967f7797c35552fbc78e2f42906c867a4e781f2e69ebd85a1d8c0fcc982d8f1a5e2db1babcf6d69572597c7eb748ba24d551d8acd2548a24d92dc6e1be7907985e74581979d452e8e17dc4e87e814ecbc207a3d7687e8123d6ebb941ae2dd8296783267beb2a5b4a22657830303fa64301aaeb735c875aad21452a3767f54555bd48ae6d7cbf0345a2c4ec2d9bad1cad641d3f45ee81f93fc8d6ad4d6d0188e1cfd35bd92ea57645e38580c0e79b1fe712912090564a93110ae3ffafa749beeefcc21ebebfdbaa669efcc57b6ef675e6f337e42bd8ff41fe320b1e78b2763fd37455e96040fc779d55ac5ef72cbb2b3564eecf992f9b1be7c66f5f137d980c296b1fe4028a4466d5ef629569253df882d639b228ad4a82aecf918c4935ac1ca767aec79b90465b6026458fd8190aa309ffd3c323cde3560616e4df50d7fe8223a873d45c5a97886313f8796686319a788ae603f41916eea38d037146ce21cd16dec2729327778b44cc11ece11fd097b9d2273c789bea3e0779c23fa07f65314993b2eb442c13d9c23fa2ff63314993b6e749b82b7a753bb46b403fb598acc1d01ad51d083734435ece72832773ce80e0597708ee820f65f5264ee88688382119c23fa2ef60b14993b5eb445c118ce11fd00fb458af4a12acb6b6f05f34e7ca13c7de3f2b1edd41fb6db02d07e76fa826732cbf752f8d39709e92b097ffb46b5d47cb3d8919c6e9db56f5cbcbb5bb86ebd96f5f57ae71ae4cee4785a1efab5ba86193cd3519bffcab33f96a73fbc182c0f7e65dc593f741e1c81a39f4a7a2b1c7216a711caca0240c6ca6dc0c0130d9f74f716549d5d839c388278da7baa5c17060b4a34718b20fcd206bdcc7c65fb9fd923af02242c3b90c8ed8c0380ae27d29357d889bc33d2ce02edbe4f4ecfff6c33cc781ab90e6e000083728cbbe15104c058ba0cf6608aa55d329ef200209d049973565228bf3f86068cb16700c05a94e2a588a42a1080954bf97a63ae4200f8dec867901064ef065b4f7e3cba2f7dfe0877e1eeeedf9bf99d7f1df3fe335a3778e737f623bfef3f
1799121871074997	2	-1	\\x7b2265706f6368223a313739393132313837313037343939372c226e756d626572223a322c22736571223a32342c226b696e64223a2266696c65222c227061796c6f616446696c6573223a5b3234393636343731353736373134305d2c22706f736974696f6e223a32342c227061727473223a317d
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
0	953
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


