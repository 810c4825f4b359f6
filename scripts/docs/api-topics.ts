/** How the API reference is divided into pages. */

/** One page of the API reference. */
export interface Topic {
  /** The file name in docs/reference/api/, without its extension. */
  readonly slug: string;
  readonly title: string;
  readonly summary: string;
  /** The exports that open the page, in order. The rest follow alphabetically. */
  readonly first?: readonly string[];
  /** Matches the names of the page's other exports. */
  readonly names?: RegExp;
  /** The page takes everything that only this entry point exports. */
  readonly entryPoint?: string;
}

const otherTypes: Topic = {
  slug: "types",
  title: "Other types",
  summary: "Durations, sizes, instants, and other types that are used throughout the API.",
};

/** The pages, in reading order. */
export const topics: readonly Topic[] = [
  {
    slug: "kron",
    title: "The Kron class",
    summary: "Start and stop Kron, schedule timers, and enqueue jobs.",
    first: ["Kron", "kron"],
    names: /^(Start|Shutdown|Drain|PauseAll|ResumeAll)Options$|^Pause(Result)?$|^RuntimeView$/,
  },
  {
    slug: "configuration",
    title: "Configuration",
    summary: "Options for the constructor and the config file.",
    first: ["KronOptions", "defineConfig", "KronConfig"],
    names: /^(Runtime|Store|Cluster|History|Checkpoint|Outbox|Output|Tls)Options$|^Logger$/,
  },
  {
    slug: "timers",
    title: "Timers",
    summary: "Schedules, targets, and what happens when a run is missed or overlaps another.",
    first: ["Timers", "TimerOptions", "ScheduleOptions", "TargetOptions"],
    names: /(?<!Notified)Timer(?!Event)|^(Schedule|Cron|DayMatch|Dst|Jitter|Misfire|Overlap|Http|Tenant|Trigger)/,
  },
  {
    slug: "jobs",
    title: "Tasks and jobs",
    summary: "Define tasks, and enqueue, inspect, and change their jobs.",
    first: ["Task", "TaskOptions", "defineTask", "JobOptions", "EnqueuedJob", "Jobs"],
    names: /Job(?!.*Event$)|^(Task(?!Pause)|Bulk|Change|Depend|WaitReason)|Transaction$/,
  },
  {
    slug: "queues",
    title: "Queues",
    summary: "Limit, pause, and inspect a queue.",
    first: ["Queue", "QueueOptions"],
    names: /^(Queue(?!Event)|Group|TaskPause)/,
  },
  {
    slug: "handlers",
    title: "Handlers and retries",
    summary: "What a handler receives, and how its attempts are timed out and retried.",
    first: ["RunContext", "AttemptOptions", "RetryOptions"],
    names: /^(AttemptInfo|Callback|Isolation|Middleware|Received|RetryWhen|RunLog)$/,
  },
  {
    slug: "runs",
    title: "Runs and history",
    summary: "How a job ended, its attempts, and their output.",
    first: ["HistoryEntry", "RunResult"],
    names: /^(Run(?!Event)|Attempt|History|Finished|LogLine|Termination)/,
  },
  {
    slug: "events",
    title: "Events",
    summary: "The events that Kron emits, and their fields.",
    first: ["KronEvents"],
    names: /Event/,
  },
  {
    slug: "health",
    title: "Health and alerts",
    summary: "Health checks, issues, and notification rules.",
    first: ["Health", "NotifyOptions", "Notification"],
    names: /Issue|^(Health|Notif|Expect|Backlog|Stall)/,
  },
  {
    slug: "client",
    title: "Client and worker",
    summary: "Connect to a Kron server to enqueue jobs or run them.",
    first: ["Client", "ClientOptions", "Worker", "WorkerOptions"],
    names: /^(Worker|Connection|Server|Token)/,
  },
  {
    slug: "errors",
    title: "Errors",
    summary: "The errors that Kron throws, and the ones a handler can throw to control retries.",
    first: ["KronError"],
    names: /Error/,
  },
  {
    slug: "testing",
    title: "Testing",
    summary: "Test timers and tasks on a virtual clock.",
    first: ["createTestKron", "runTask"],
    entryPoint: "kron-scheduler/testing",
  },
  {
    slug: "dashboard",
    title: "Dashboard",
    summary: "Mount the web dashboard in your app.",
    first: ["dashboard", "DashboardOptions"],
    entryPoint: "kron-scheduler/ui",
  },
  {
    slug: "nestjs",
    title: "NestJS",
    summary: "The NestJS module and its decorators.",
    first: ["KronModule"],
    entryPoint: "kron-scheduler/nestjs",
  },
  otherTypes,
];

/** Picks the page for an export, given its name and the entry points that export it. */
export function topicOf(name: string, importPaths: readonly string[]): Topic {
  return (
    topics.find(({ entryPoint }) => importPaths.every((path) => path === entryPoint)) ??
    topics.find(({ first }) => first?.includes(name)) ??
    topics.find(({ names }) => names?.test(name)) ??
    otherTypes
  );
}
