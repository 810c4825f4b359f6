/** Lets `measureHeaps` measure the engine's thread on Bun, whose inspector can't reach a worker. */

const threads = process.getBuiltinModule("node:worker_threads");

/** `gc` returns the live bytes of the calling thread. */
declare const Bun: { gc(isSynchronous: boolean): number };

if (threads.isMainThread) {
  // Workers don't inherit `--preload`.
  threads.Worker = new Proxy(threads.Worker, {
    construct: (Worker, [entry, options]) =>
      new Worker(entry, options?.name === "kron-node" ? { ...options, preload: [__filename] } : options),
  });
} else {
  const channel = new threads.BroadcastChannel("engine-heap");
  channel.onmessage = () => channel.postMessage(Bun.gc(true));
  channel.unref();
}
