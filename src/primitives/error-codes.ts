/**
 * Every error code with its summary. Codes are part of the API: add new ones, but never rename one.
 * `npm run docs` turns the summaries and docstrings into docs/reference/errors.md.
 */
export const ERROR_CODES = {
  /**
   * - **When**: `start()` after `shutdown()`. While a runtime is starting or running, another `start()` changes
   *   nothing.
   * - **What to do**: Create another one with `new Kron()`. `kron.state` gives the state of this one.
   */
  KRON_ALREADY_STARTED: "`start()` was called on a runtime that has been shut down",
  /**
   * - **When**: `kron supervise`, `kron reload` or `kron restart`: the new application ended, or was not ready within
   *   `--ready-timeout`.
   * - **What to do**: Read its output in `logs/app.log` of the data directory. The application must reach
   *   `kron.start()` or `process.send("ready")`. In a reload it must also listen on as many ports as the old one. After
   *   a failed reload the old application continues; `kron restart` ends it first.
   */
  KRON_APP_FAILED: "a supervised application did not become ready, or ended too often",
  /**
   * - **When**: `kron audit` finds a record that was changed, removed or added, or does not find the record of
   *   `--known`. Or a server finds no last record at its start. The message says which.
   * - **What to do**: Keep the files, and find out who could write to them. To begin a new log, move `kron.audit.*` to
   *   another directory. See [audit-format.md](docs/internals/audit-format.md).
   */
  KRON_AUDIT_TAMPERED: "the audit log was changed",
  /**
   * - **When**: An application makes changes faster than the disk can sync them, and does not await their promises. The
   *   refused call changed nothing.
   * - **What to do**: Await each call, or at most a few hundred at a time.
   */
  KRON_BACKLOG_FULL: "too many changes wait for the disk",
  /**
   * - **When**: `kron backup` or `kron restore`. The message gives the reason. Nothing is left at the destination.
   * - **What to do**: Follow the hint, or run `kron doctor` on the source.
   */
  KRON_BACKUP_FAILED: "a backup could not be written or restored",
  /**
   * - **When**: The event `warning` and the log, some seconds after the start. A callback ends with its process. So a
   *   one-shot that was made in a request waits after a restart until the application schedules it again. Its state is
   *   `orphaned`.
   * - **What to do**: Schedule timers with a callback at each start. For jobs that must survive a restart, use a
   *   [task](docs/guide/background-jobs.md), or a `module`, `command` or `http`.
   */
  KRON_CALLBACK_MISSING: "timers wait for a callback that no process has",
  /**
   * - **When**: A request over the socket was cancelled, for instance because a command was interrupted.
   * - **What to do**: Nothing. The request may have taken effect.
   */
  KRON_CANCELLED: "the caller cancelled the request before it was answered",
  /**
   * - **When**: The event `warning` and the log, with the option `store`: after a failover, a restore, or a crash of
   *   the database. `details` has `isCertain`, and `keptAtMs`, the time of the last change that the database has.
   * - **What to do**: Repeat the calls after that time. See [lost changes](docs/operations/postgres.md#lost-changes).
   */
  KRON_CHANGES_LOST: "the database has lost acknowledged changes, or may have",
  /**
   * - **When**: The failure of an attempt of a timer with `command`, in its history and events. `details` has
   *   `exitCode` or `signal`, and the end of `stderr`. If the program could not be started, `cause` has the system's
   *   code.
   * - **What to do**: `kron run logs <timer>` shows the whole output. `SIGKILL` without a timeout mostly means that the
   *   machine ran out of memory.
   */
  KRON_COMMAND_FAILED: "a command could not be started, ended with a code other than 0, or was ended by a signal",
  /**
   * - **When**: `kron runtime start`, `kron sync`, `kron config print` and other commands that read `kron.config.*`.
   *   `details` is `{ file, problems: [{ path, message, hint? }] }`, with all errors.
   * - **What to do**: Correct the options that the message names. Nothing was started or changed. See
   *   [config.md](docs/guide/config.md).
   */
  KRON_CONFIG_INVALID: "a configuration file is missing, cannot be loaded, or has wrong values",
  /**
   * - **When**: Another change of the same timer came first each time, or `Client.schedule()` with `ifAbsent` found a
   *   timer. Also the reason of a callback's signal when its run was cancelled or replaced, and the error of
   *   `advance()` of a virtual clock during another `advance()`.
   * - **What to do**: Check `status(id)`, and try again. In tests, await each `advance()`.
   */
  KRON_CONFLICT: "the state changed before the change could be made",
  /**
   * - **When**: `schedule()`, `kron explain`, a configuration or a crontab with such an expression. `details` is `{
   *   field, offset, length }`, the place of the error.
   * - **What to do**: Correct the field that the message names. Test expressions with `kron explain "<cron>"`. See
   *   [cron.md](docs/guide/cron.md) for the grammar.
   */
  KRON_CRON_INVALID: "a cron expression does not follow the grammar, or can never match",
  /**
   * - **When**: An older version of Kron starts with a directory, a database or a cluster of a later format, or a
   *   command reads such files or such a backup. The data is not damaged, and Kron does not change it. Directories of
   *   Kron for Python, and those from before the first release, are refused with this code too.
   * - **What to do**: Use that version, or a newer one. To go back, see [upgrades](docs/operations/production.md#upgrades).
   */
  KRON_DATA_VERSION: "the data was written by another version of Kron",
  /**
   * - **When**: The runtime exists but did not answer in time, or `kron timer trigger --wait` reached its time limit.
   * - **What to do**: Check `kron runtime status` and the load of the machine. The request may still take effect, so
   *   check before you repeat it.
   */
  KRON_DEADLINE: "the answer did not come within the deadline of the request",
  /**
   * - **When**: `kron.start()`, or a command that writes, with the directory of a node. Such a directory has a file
   *   `kron.vote`.
   * - **What to do**: Run `kron server start` with this directory. Make changes through the cluster.
   */
  KRON_DIR_CLUSTERED: "the data directory belongs to a node of a cluster, which alone may change it",
  /**
   * - **When**: `start()`, or a command that changes a directory, while a runtime holds it. `details` is `{ directory,
   *   pid }`.
   * - **What to do**: Stop that process, join it with `start({ attach: true })`, or use another `dataDir`. The lock
   *   ends with the process, so there is no file to delete. Only a [service](docs/guide/embedded.md#several-processes)
   *   keeps its directory when it has ended; `details.service` then names it.
   */
  KRON_DIR_LOCKED: "another process holds the data directory",
  /**
   * - **When**: The runtime cannot [write its directory anew](docs/operations/production.md#deployments). If another directory
   *   stands there, it fails and writes nothing; `details.savedIn` then names a copy of its deleted files. Otherwise it
   *   refuses changes until the directory can be written, and makes such a copy if it ends before. Also as a `warning`
   *   of an attached process that wants to take over and does not find its journal, or connects to a runtime with
   *   another one.
   * - **What to do**: Follow the hint. In future, stop the process before you delete, move or restore its directory.
   */
  KRON_DIR_LOST: "the data directory was deleted, moved or replaced while the runtime used it",
  /**
   * - **When**: The directory cannot be written, has files of Kron that belong to another user, is a file or a symbolic
   *   link, or its file system has no locks. With its option `--permission`, Node does not let Kron sync files. `kron
   *   restore` needs a directory that does not exist yet, and a server that joins a cluster needs an empty one. A
   *   server cannot read or repair its audit log at the start. With `store`, the folder for temporary files cannot be
   *   written. The directory is inside build output, such as `.next`, where the next build would delete it.
   * - **What to do**: The message names the reason. Correct owner and mode (`chmod 700`), use a local file system, or
   *   use an empty directory. With `--permission`, an application can still [join another
   *   process](docs/guide/embedded.md#several-processes).
   */
  KRON_DIR_UNUSABLE: "the data directory is missing, belongs to another user, or is open to others",
  /**
   * - **When**: The runtime ended, or its process was stopped, between a request and its answer.
   * - **What to do**: Check the result, or repeat the request. You can repeat all changes safely except `trigger` and
   *   `retry`; an attached runtime repeats these two by itself without a second run.
   */
  KRON_DISCONNECTED: "the connection was lost before the answer; the request may or may not have taken effect",
  /**
   * - **When**: `schedule()`, `trigger()` and other changes; a checkpoint or a backup that does not fit. Reads still
   *   work. The event `writable` reports `false`.
   * - **What to do**: Free some space. Kron deletes old parts of the journal by itself. When it can write again, the
   *   event `writable` reports `true`. No acknowledged change is lost.
   */
  KRON_DISK_FULL: "the disk is full, and changes are refused until there is space",
  /**
   * - **When**: An option such as `every`, `timeout` or `retry.base`. `details.option` names it.
   * - **What to do**: Write `"500ms"`, `"30s"`, `"1h30m"`, `"2d"`, ISO 8601 (`"PT1H30M"`), or whole milliseconds. See
   *   [durations](docs/guide/api.md#durations-sizes-and-instants).
   */
  KRON_DURATION_INVALID: "a duration cannot be read or is out of range",
  /**
   * - **When**: A client defines a module, command or request timer, or passes one a payload, without `--allow` or an
   *   admin token. Or `within(tx).schedule` changes a recurring timer; use `kron.schedule` for that.
   * - **What to do**: Use a task, which a worker executes, or the token of an admin without a tenant. See
   *   [tokens.md](docs/operations/tokens.md).
   */
  KRON_FORBIDDEN: "the token is valid, but does not allow this request; or a transaction may not make this change",
  /**
   * - **When**: Only inside Kron. Users get `KRON_JOURNAL_CORRUPT` or `KRON_IPC_PROTOCOL` instead.
   * - **What to do**: Run `kron doctor`.
   */
  KRON_FRAME_INVALID: "bytes do not form a valid frame",
  /**
   * - **When**: The failure of an attempt of a timer with `http`. `details` has `status`, `retryAfter` and the
   *   beginning of `body`, or `cause`, such as `ECONNREFUSED`.
   * - **What to do**: See the response in `kron timer history <timer> --json`. The option `http.success` says which
   *   statuses are a success.
   */
  KRON_HTTP_FAILED: "a request got no response, or one with a status that is no success",
  /**
   * - **When**: `schedule()`, and commands that take the id of a timer. An id has 1 to 200 bytes of UTF-8, no control
   *   characters, and no white space at its start or end. The `kron:` prefix is reserved for jobs that Kron creates.
   * - **What to do**: Use a short visible name, such as `reports:daily`.
   */
  KRON_ID_INVALID: "a timer id is empty, too long, or has characters that are not allowed",
  /**
   * - **When**: `enqueue()` with the id of a job of another task, or of a timer that is no job. `schedule()` after
   *   `start()` with the id of a timer of another task, if one of the two is a one-shot. Nothing was changed. A row of
   *   the outbox stays in its table.
   * - **What to do**: Begin ids with the name of their task, such as `invoice:42`. To give an id to another task,
   *   `cancel()` its timer first.
   */
  KRON_ID_TAKEN: "the id of a job belongs to another task or timer",
  /**
   * - **When**: An answer over the socket. `details.code` is the original code.
   * - **What to do**: Read the log of the runtime. If the fault is in Kron, please report it with that log.
   */
  KRON_INTERNAL: "the other side failed with an unexpected error",
  /**
   * - **When**: A `warning` at the start. The runtime works, but accepts no commands.
   * - **What to do**: Check `kron.sock` in the data directory, and find the process that holds it. If the path of the
   *   directory is very long, use a shorter one.
   */
  KRON_IPC_ENDPOINT: "the socket cannot be created, because another file or process has its place",
  /**
   * - **When**: For instance in a copy of a directory that is in use.
   * - **What to do**: Name the right directory with `--data-dir` or `KRON_HOME`.
   */
  KRON_IPC_FOREIGN: "the socket belongs to another data directory",
  /**
   * - **When**: The command, or the attached application, is newer than the runtime. Also `kron reload` with a runtime
   *   that is no supervisor.
   * - **What to do**: Use the same version of Kron on both sides.
   */
  KRON_IPC_METHOD_UNKNOWN: "the other side does not know this method",
  /**
   * - **When**: There are too many connections or requests at a time, or a client does not read its answers.
   * - **What to do**: Send fewer requests at a time, and read the answers. See [the
   *   limits](docs/internals/ipc-protocol.md#limits).
   */
  KRON_IPC_OVERLOADED: "a limit of the connection was reached",
  /**
   * - **When**: The two sides have different versions, or another program uses the socket.
   * - **What to do**: Use the same version of Kron on both sides.
   */
  KRON_IPC_PROTOCOL: "the other side broke the protocol",
  /**
   * - **When**: The versions of the runtime and of the command or attached application are too different.
   * - **What to do**: Use the same version of Kron on both sides.
   */
  KRON_IPC_VERSION: "the two sides have no version of the protocol in common",
  /**
   * - **When**: A start, or a command that reads the files. `details` names the segment, the offset and the entries. An
   *   unfinished write after a crash does not cause this error: the next start removes it. Damage in entries that the
   *   snapshot has does not cause it either.
   * - **What to do**: Run `kron doctor`. Restore a backup with `kron restore`. If there is none, keep the data before
   *   the damage with `kron journal repair --accept-loss`.
   */
  KRON_JOURNAL_CORRUPT: "acknowledged data in the journal is damaged",
  /**
   * - **When**: The disk reported an error for a sync. The runtime is `failed`: it rejects all calls and emits the
   *   event `error`.
   * - **What to do**: Check the disk and the system's log, then start again. No acknowledged change is lost.
   */
  KRON_JOURNAL_FAILED: "a sync to disk failed, and the runtime has stopped",
  /**
   * - **When**: The failure of an attempt of a timer with `task`: its worker died, froze or lost its connection.
   *   Another attempt follows. The worker's `signal` is aborted with this code when it notices.
   * - **What to do**: Nothing, if the worker was restarted. If tasks block the event loop for long, set a longer lease.
   */
  KRON_LEASE_LOST: "the worker of a run sent no heartbeat for the length of its lease",
  /**
   * - **When**: `kron server start`, when another program has the port, the address is not of this machine, or other
   *   machines can reach it and there is no certificate. `start()`, when `store.listen` or the address of `metrics`
   *   cannot be used.
   * - **What to do**: Choose another address with `--http`. Or give `--tls-cert` and `--tls-key`, or `--insecure` in a
   *   private network.
   */
  KRON_LISTEN_FAILED: "the server cannot listen on its address, or needs a certificate for it",
  /**
   * - **When**: The failure of an attempt of a timer with `module`: the file does not exist, throws while it is loaded,
   *   or has no such export.
   * - **What to do**: Check `baseDir`, from which relative paths start, `export`, and the cause in the history.
   */
  KRON_MODULE_UNUSABLE: "a module of a timer cannot be loaded, or does not export a function of that name",
  /**
   * - **When**: The node was away for long. While it loads the state, requests get this error, with status 503.
   * - **What to do**: Nothing: the node continues by itself. Ask another node meanwhile.
   */
  KRON_NODE_BEHIND: "a node of a cluster lacks entries that the others no longer have, and loads the whole state",
  /**
   * - **When**: The node was removed from the cluster, or its files were lost and created again. It must not vote as
   *   the old node, as it no longer knows its earlier votes.
   * - **What to do**: Join again as a new node, with an empty directory. Remove the old node if it is still listed.
   */
  KRON_NODE_REPLACED: "the cluster no longer knows this node, or has another one with its number",
  /**
   * - **When**: A change, or a worker's request for runs, that was sent to another node.
   * - **What to do**: Send it to `details.leaderHttp`. `Client` and `Worker` do so by themselves.
   */
  KRON_NOT_LEADER: "only the leader of the cluster accepts this request",
  /**
   * - **When**: `trigger()`, `enqueue()`, `retry()`, `retryRun()`, `cancelRun()` or `checkpoint()` before `start()`.
   * - **What to do**: Call `await kron.start()` first. Other calls work before it, see [API](docs/guide/api.md#lifecycle).
   */
  KRON_NOT_STARTED: "the runtime is not running",
  /**
   * - **When**: Any call or command. The message says what was expected and what came, and `details.option` has the
   *   name of the option.
   * - **What to do**: Correct the option. If it is the name from another scheduler, the hint has Kron's name for it.
   */
  KRON_OPTION_INVALID: "an option is unknown, missing, or has a value that is not allowed",
  /**
   * - **When**: The leader of a cluster lost its majority after it had received the change. A `Client`, an attached
   *   runtime, or one with a `store` got no answer, also when it tried again.
   * - **What to do**: Check the state, or repeat the change. You can repeat all changes safely except `trigger()`.
   */
  KRON_OUTCOME_UNKNOWN: "the change was sent but not confirmed, and may have been made or not",
  /**
   * - **When**: A command reads a data directory that doesn't exist or has no journal, or `kron restore` can't find the
   *   backup.
   * - **What to do**: Check the path. Set the data directory with `--data-dir` or `KRON_HOME`.
   */
  KRON_PATH_NOT_FOUND: "there is no data directory or backup at the given path",
  /**
   * - **When**: `payload` of `schedule()` or `trigger()`, or a body of `http`. `details.path` names the wrong part. For
   *   a result that cannot be stored there is no error: the history has a note instead. A run whose payload does not
   *   fit is dead with this error, without further attempts.
   * - **What to do**: Use null, booleans, finite numbers, bigints of 64 bits, strings, `Uint8Array`, arrays and plain
   *   objects; 256 KiB at most. Write a `Date` as text or number.
   */
  KRON_PAYLOAD_INVALID: "a payload is not plain data, is too large, or does not fit the schema of its task",
  /**
   * - **When**: The `import` of Kron, and every command.
   * - **What to do**: Install Node.js 20.19, 22.13, 24 or later.
   */
  KRON_PLATFORM_UNSUPPORTED: "this version of Node.js is too old for Kron",
  /**
   * - **When**: During an election or a change of the leader, or when changes come faster than a majority can write
   *   them. The refused change was not made.
   * - **What to do**: Try again after a moment.
   */
  KRON_PROPOSAL_DROPPED: "the cluster cannot accept a change now: it has no leader, or too many changes wait",
  /**
   * - **When**: `trigger()`, when `maxWaiting` runs of the timer already wait for a slot, for the run before them, or
   *   for their next attempt. Also when more than 10,000 runs wait in total, and the process uses 80 % of the memory
   *   that Node allows. Also when [too many requests for screens](docs/operations/dashboard.md#many-timers) come at a time; try these
   *   again.
   * - **What to do**: Trigger less often, or raise `concurrency`, `maxWaiting` or `node --max-old-space-size`.
   */
  KRON_QUEUE_FULL: "too many runs wait",
  /**
   * - **When**: `cancelRun()`, `kron run cancel`, `kron run logs --run`: the run has ended, never existed, or is no
   *   longer in the history.
   * - **What to do**: `kron.runs()` and `kron run list` show unfinished runs, and `history(id)` shows finished ones.
   */
  KRON_RUN_NOT_FOUND: "no unfinished run has this id",
  /**
   * - **When**: The failure of an attempt, because of a lack of memory, `process.exit()`, a crash, or the end of a
   *   supervised application. Also when an attached process was silent for its lease of 10 s.
   * - **What to do**: Read the output of the run and of the application. Kron runs the attempt again, so make the work
   *   safe to repeat with `idempotencyKey`.
   */
  KRON_RUNNER_LOST: "the process or thread of an attempt ended before the attempt did",
  /**
   * - **When**: The failure of an attempt, and the reason of its signal: it executed longer than `timeout`. If a module
   *   waited for a thread for a second or more before that, `details.waitedMs` says how long.
   * - **What to do**: Pass `signal` to the calls that the callback waits for, so that it stops. Or raise `timeout`.
   */
  KRON_RUN_TIMEOUT: "an attempt did not finish within its timeout",
  /**
   * - **When**: `shutdown()`, when callbacks had not ended after `drain` and the grace. `details.runs` has their ids.
   *   The directory is closed in any case.
   * - **What to do**: Pass `signal` on in callbacks, or raise `drain`. The next start records these runs as lost, and
   *   runs them again.
   */
  KRON_SHUTDOWN_TIMEOUT: "callbacks were still running at the end of the shutdown",
  /**
   * - **When**: The event `warning` and the log, when a run has waited for a slot for a minute. If only some processes
   *   are full, the message names them. It also says if the cause is a write that has not ended. Timers that wait have
   *   the state `waiting`.
   * - **What to do**: `kron run list` shows the running attempts, and `kron run cancel` ends one. Set a `timeout`, and
   *   pass `context.signal` on. If the runs are long by design, raise `concurrency`.
   */
  KRON_SLOTS_TAKEN: "long runs hold the slots for which others wait",
  /**
   * - **When**: A start, or a command that reads the files. Also `retry`, if the payload of the dead run cannot be
   *   read.
   * - **What to do**: Run `kron doctor`, which says which files can be used. Restore the newest backup with `kron
   *   restore`. Instead of `retry`, use `trigger` with the payload.
   */
  KRON_SNAPSHOT_CORRUPT: "the snapshots are damaged, and the journal no longer has all entries",
  /**
   * - **When**: `kron.checkpoint()` rejects. If an automatic checkpoint fails, Kron logs it and tries again. Also when
   *   `snapshot: "lmdb"` is set and LMDB does not work.
   * - **What to do**: Free space, check the disk, or use `snapshot: "file"`. Nothing is lost, as the journal still has
   *   all changes.
   */
  KRON_SNAPSHOT_FAILED: "a snapshot could not be written",
  /**
   * - **When**: A start, after files of one directory were copied into another.
   * - **What to do**: Restore the snapshot and the journal of the same directory, or restore a backup into an empty
   *   directory. See [files that were mixed up](docs/operations/backup.md#files-that-were-mixed-up).
   */
  KRON_SNAPSHOT_FOREIGN: "a snapshot and a journal belong to different directories",
  /**
   * - **When**: Any call after `shutdown()` has closed the directory. Also the reason of a callback's signal at a
   *   shutdown.
   * - **What to do**: Create another runtime with `new Kron()`. In a callback, finish soon.
   */
  KRON_STOPPED: "the runtime has been shut down or has failed",
  /**
   * - **When**: `start()` with the option `store`. With `outbox` only if the settings are wrong, not if the database is
   *   away.
   * - **What to do**: Check that PostgreSQL runs, and the host, user and password in its URL.
   */
  KRON_STORE_FAILED: "the database of a store cannot be reached, has reached a limit, or has refused a statement",
  /**
   * - **When**: A command that needs the store for itself, beside an application that uses it.
   * - **What to do**: Leave out `--offline`, or stop the application first.
   */
  KRON_STORE_HELD: "another process runs the timers of the store",
  /**
   * - **When**: `start()` with the option `store` or `outbox`, and `within()`.
   * - **What to do**: Follow the hint of the error, such as `npm install pg`. See [several machines](docs/operations/postgres.md).
   */
  KRON_STORE_UNUSABLE:
    "the driver, the tables or a right is missing, the schema has other tables, or the database may lose confirmed changes",
  /**
   * - **When**: The event `warning` and the log, within a minute, or at once if the name is similar to that of an
   *   existing task. The state of these timers is `orphaned`, or `waiting` on a server, where workers come and go. A
   *   worker of another tenant does not count.
   * - **What to do**: Call `kron.task(name, …)` at each start, or start a [worker](docs/guide/workers.md) that has the
   *   task. Then the waiting jobs run.
   */
  KRON_TASK_MISSING: "timers wait for a task that no process has",
  /**
   * - **When**: `schedule()` of a further timer.
   * - **What to do**: Cancel timers that you no longer need. Often one timer with `trigger()` and different payloads
   *   can replace many.
   */
  KRON_TIMERS_FULL: "the maximum number of timers is reached",
  /**
   * - **When**: `pause()`, `trigger()`, `history()` and others. `status()` returns `undefined` instead.
   * - **What to do**: `kron.list()` and `kron timer list` show all ids. Commands suggest the most similar one.
   */
  KRON_TIMER_NOT_FOUND: "no timer has this id",
  /**
   * - **When**: For instance `resume()` of a timer that has ended, `trigger()` with `overlap: "skip"` during a run,
   *   `retry()` without a failure, or a trigger of a timer whose callback is missing.
   * - **What to do**: Check `state` in `status(id)`. To start an ended timer again, call `schedule()`.
   */
  KRON_TIMER_STATE: "the state of the timer does not allow this change",
  /**
   * - **When**: `kron server start` with files that have no certificate and key in PEM, or those of different pairs.
   * - **What to do**: Check the paths, and that the key belongs to the certificate.
   */
  KRON_TLS_INVALID: "a certificate or its key is missing or damaged, or they do not belong together",
  /**
   * - **When**: `kron.token` in the data directory, which the socket needs, or `kron.tokens.json` or
   *   `kron.cluster-token`, which a server needs.
   * - **What to do**: Correct owner and mode (0600). Delete `kron.token` and start the runtime again, which creates a
   *   new one. For `kron.tokens.json` see [tokens.md](docs/operations/tokens.md).
   */
  KRON_TOKEN_INVALID: "a token file is missing or damaged, belongs to another user, or is open to others",
  /**
   * - **When**: A program uses the socket with a wrong token, or a client of a server has none that is valid.
   * - **What to do**: For the socket, run the command as the user of the directory. For a server, check `KRON_TOKEN`
   *   and [its tokens](docs/operations/tokens.md).
   */
  KRON_UNAUTHORIZED: "the other side did not prove that it knows the token",
  /**
   * - **When**: `start({ attach: true })`, commands that need a runtime, and calls of a `Client`. Also every call of an
   *   attached runtime while the connection is lost. With `store`, the message names the address of the owner: see [the
   *   network](docs/operations/postgres.md#the-network).
   * - **What to do**: Start the application, `kron supervise`, `kron runtime start` or the server. Check `--data-dir`
   *   and `KRON_HOME`. A lost connection comes back by itself.
   */
  KRON_UNREACHABLE: "no runtime answers for the data directory, or no server at its address",
  /**
   * - **When**: A worker registers while 10,000 others are alive.
   * - **What to do**: Use one worker with a higher concurrency in each process. Workers that have gone free their
   *   places by themselves.
   */
  KRON_WORKERS_FULL: "the maximum number of workers is reached",
  /**
   * - **When**: As `KRON_DISK_FULL`, but with another cause, such as an input or output error or a read-only file
   *   system.
   * - **What to do**: Read the log of the system, and check the disk and its mount. Kron continues when writes work
   *   again.
   */
  KRON_WRITE_REFUSED: "the disk refused a write, though it is not full",
  /**
   * - **When**: `timezone`, `--tz`, `KRON_TZ`. The hint has the nearest name.
   * - **What to do**: Use an IANA name such as `Europe/Riga`. Offsets such as `+02:00` do not work; use `Etc/GMT-2`.
   */
  KRON_ZONE_INVALID: "a time zone is not a known IANA name",
} as const;
