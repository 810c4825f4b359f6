/** One time that a recurring timer was paused or resumed. */
export interface PauseChange {
  readonly action: "paused" | "resumed";
  readonly atMs: number;
  /** The dashboard or CLI user, or a token's name. */
  readonly by?: string;
}
