/** The commands about servers: the server itself, its cluster, tokens, and the audit log. */

import { Option } from "commander";
import { roles } from "../../../src/server/auth/identity.ts";
import type { KronCommand } from "../../command.ts";
import { withConfig, withDrain } from "../process/group.ts";

const cluster = () => import("./server-cluster.ts");
const starting = () => import("./server-start.ts");
const tokens = () => import("./token.ts");
const audits = () => import("./audit.ts");

/** Adds these commands to `program`. */
export function addServerCommands(program: KronCommand): void {
  const server = program.command("server").withoutStore().description("a server with timers for other machines");
  addStarts(server);
  server
    .command("status")
    .description("show the state of the server")
    .example("kron server status --json", "State and load, as JSON")
    .does(cluster, "serverStatus");
  server
    .command("nodes")
    .description("show the nodes of the cluster, and their health")
    .example("kron server nodes", "Who leads, who votes, and who is behind")
    .does(cluster, "serverNodes");
  server
    .command("transfer [node]")
    .hiddenAlias("step-down")
    .description("make another node the leader; without a number, the one with the most entries")
    .example("kron server transfer 2", "Before work on the machine of the leader")
    .does(cluster, "serverTransfer");
  server
    .command("leave [node]")
    .description("remove a node from the cluster permanently; without a number, this one")
    .example("kron server leave 3", "A node that will not come back")
    .does(cluster, "serverLeave");
  withDrain(server.command("shutdown"))
    .description("shut the server down: answer open requests and finish its own runs; runs of workers continue")
    .example("kron server shutdown --drain 30s", "Give running attempts half a minute to finish");
  program
    .command("cluster")
    .withoutStore()
    .description("watch the nodes of a cluster live; the same as the last tab of kron top")
    .example("kron cluster", "The leader, and the health of each node")
    .does(() => import("../process/tui.ts"), "tui", "cluster");
  addTokenCommands(program);
  addAuditCommands(program);
}

function addStarts(server: KronCommand): void {
  withServerOptions(server.command("start"))
    .description("start a server: clients make timers, and workers execute them")
    .repeated("--join <address>", "as `kron server join` does, for service files; may be given again")
    .note(
      "Prints its address and, until there are tokens with roles, the file with the admin's token. At SIGTERM and SIGINT the server answers open requests, lets its own runs finish (--drain), and ends. A second signal ends it at once.",
    )
    .note("Exit codes are those of kron runtime start.")
    .example("kron server start", "On 127.0.0.1:7379")
    .example(
      "kron server start --http 0.0.0.0:7379 --tls-cert server.pem --tls-key server.key.pem",
      "For a network; a server that others can reach needs a certificate",
    )
    .example("kron server start --node-id n1 --cluster-token-file cluster.token", "With a token of your own")
    .example(
      "kron server start --http 10.0.0.1:7379 --raft 10.0.0.1:7380 --tls-cert node.pem --tls-key node.key.pem",
      "The first node of a cluster, which others join",
    )
    .withoutService()
    .does(starting, "serverStart");
  withServerOptions(server.command("join <address...>"))
    .description("start a server as a node of the cluster to which the node at this address belongs (its --raft)")
    .note(
      "Takes the options of kron server start. For the first start, the directory must be empty, and a node of the cluster must answer. The new node gets a vote when it is up to date. Later, the same command starts the node again, whether others answer or not.",
    )
    .note("All nodes have the same --cluster-token-file, or KRON_CLUSTER_TOKEN.")
    .example(
      "kron server join 10.0.0.1:7380 --http 10.0.0.2:7379 --raft 10.0.0.2:7380 --tls-cert node.pem --tls-key node.key.pem",
      "On another machine with the address 10.0.0.2",
    )
    .example(
      "kron server join 127.0.0.1:7380 --data-dir n2 --http 127.0.0.1:7389 --raft 127.0.0.1:7390",
      "To try it on one machine",
    )
    .withoutService()
    .does(starting, "serverJoin");
}

/** The options of a server, whether it is alone, the first node of a cluster, or another one. */
function withServerOptions(command: KronCommand): KronCommand {
  command
    .option("--node-id <name>", "the name of this node (default: n1, in a cluster n and its number)")
    .option("--http <address>", "the address for clients and workers (default: 127.0.0.1:7379)")
    .option(
      "--raft <address>",
      "makes the server a node of a cluster; the address for the other nodes, such as 10.0.0.2:7380",
    )
    .option("--advertise-raft <address>", "the address for other nodes, if it is not --raft but a forwarded port")
    .option("--advertise-http <address>", "the address to which other nodes redirect clients, if it is not --http")
    .option("--cluster-token-file <path>", "the token of an admin until there are others; - reads standard input")
    .option("--cluster-token <token>", "the same, but all users of this machine can see it; better use the file")
    .option("--lease <duration>", "how long a worker keeps its runs without a heartbeat (default: 30s)")
    .option(
      "--connections-per-address <count>",
      "the most connections from one address of another machine (default: 1024)",
    )
    .option("--audit-size <size>", "the size above which the oldest files of the audit log are removed (default: 1GB)")
    .repeated("--allow <kind>", "let the server itself execute these targets, for admins; may be given again", [
      "http",
      "command",
      "module",
    ])
    .optionsGroup("Encryption:")
    .option("--tls-cert <file>", "the certificate, in PEM; read again when it changes")
    .option("--tls-key <file>", "its key")
    .option("--tls-ca <file>", "the authorities for certificates of clients")
    .option("--require-client-cert", "refuse clients without a certificate")
    .option("--raft-cert <file>", "between nodes: the certificate of this one, in PEM; read again when it changes")
    .option("--raft-key <file>", "its key")
    .option("--raft-ca <file>", "the authority that signs the certificates of all nodes")
    .option("--insecure", "listen on a network without encryption, so that others can read tokens")
    .repeated("--host-name <name>", "without encryption: a further name of the server in requests; may be given again")
    .optionsGroup("Runtime:");
  return withConfig(command);
}

function addTokenCommands(program: KronCommand): void {
  const token = program.command("token").withoutStore().description("tokens for access to a server");
  token
    .command("create <name>")
    .description("make a token and print it; Kron shows it only once")
    .choice("--role <role>", "the rights of the token", roles)
    .option("--tenant <name>", "limit it to the timers of this tenant")
    .option("--expires <when>", "when it expires, or after how long: 2027-11-24T00:00Z, 90d")
    .option("--not-before <when>", "when it begins to be valid, or after how long")
    .option("--keep-old <duration>", "replace a token; the old one stays valid for this time")
    .note(
      "Roles: a reader can see timers and runs, an operator can also change them, a worker can only execute tasks, and an admin can do everything.",
    )
    .note("The token goes to standard output, notes about it to standard error.")
    .example("kron token create alice --role admin --expires 90d", "For a person, who then makes the others")
    .example("kron token create shop-worker --role worker --tenant shop > shop-worker.token", "For workers of a tenant")
    .example("kron token create ci --role operator --keep-old 24h", "A new one for ci; the old one is valid for a day")
    .does(tokens, "tokenCreate");
  token
    .command("list")
    .description("list all tokens, without their secrets")
    .example("kron token list --json", "Names, roles and limits, as JSON")
    .does(tokens, "tokenList");
  token
    .command("revoke <name>")
    .description("revoke a token; on a running server it stops working at once")
    .example("kron token revoke ci", "The token is no longer valid")
    .does(tokens, "tokenRevoke");
}

function addAuditCommands(program: KronCommand): void {
  const audit = program.command("audit").withoutStore().description("the log of all requests to a server");
  audit
    .command("verify")
    .description("check that the audit log is unchanged, and print its gaps")
    .option("--known <seq:hash>", "a record that must be in the log, from an earlier check with --json")
    .example("kron audit verify", "Exit with 6 when a record was changed, added or removed")
    .example("kron audit verify --json", "Also print the number and hash of the last record, for --known")
    .does(audits, "auditVerify");
  audit
    .command("tail")
    .alsoAs("-l", "--limit")
    .description("print the last records, and new ones as they come")
    .option("-n, --limit <count>", "how many of the last records (default: 20)")
    .option("--no-follow", "print no new records")
    .example("kron audit tail", "The last 20 records, then new ones")
    .example("kron audit tail --limit 100 --no-follow", "The last hundred")
    .does(audits, "auditTail");
  audit
    .command("query")
    .alsoAs("--from", "--since")
    .description("print the records that match, the oldest first")
    .option("--actor <name>", "the name of a token")
    .option("--action <name>", "an action, such as timer.create")
    .option("--since <when>", "at or after an instant, a day, or a duration ago: 2026-11-24T00:00Z, 2026-11-24, 24h")
    .option("--before <when>", "before an instant, a day, or a duration ago")
    .addOption(new Option("--to <when>", "--before as in Kron for Python, where it includes the day").hideHelp())
    .example("kron audit query --actor ci --since 24h", "What one token was used for today")
    .example("kron audit query --action timer.create --since 2026-11-01", "Who has made timers since November")
    .does(audits, "auditQuery");
}
