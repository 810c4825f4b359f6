/** Only for its type. `test/platforms/tour.ts` runs the sample on Bun. */
export const Bun = {} as {
  serve(options: { fetch(request: Request): Promise<Response> }): { stop(): Promise<void> };
  sleep(ms: number): Promise<void>;
};
