declare function queueMicrotask(run: () => void): void;

const resolved = Promise.resolve();

/**
 * Calls `run` in a microtask. Use this instead of `queueMicrotask`, which Jest's fake timers replace with a function
 * that holds its callbacks. If `run` throws, that's still an uncaught exception.
 */
export function inMicrotask(run: () => void): void {
  void resolved.then(() => {
    try {
      run();
    } catch (error) {
      queueMicrotask(() => {
        throw error;
      });
    }
  });
}
