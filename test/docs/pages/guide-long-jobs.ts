/** Stubs for docs/guide/long-jobs.md. */

export const crm = {
  openExport: async (_key: string): Promise<string> => "export-1",
  /** Resolves to false after the last page. */
  download: async (_exportId: string, page: number): Promise<boolean> => page < 3,
};
