/** The terminal UI's main loop: input becomes events, events update the model, and the model is rendered at a limited frame rate. */

import type { Zone } from "../core/time/zone.ts";
import type { CancelWait, Clock } from "../ports.ts";
import type { Input, Screen } from "./blessed-screen.ts";
import { layout } from "./layout/layout.ts";
import type { Row } from "./layout/row.ts";
import { type Effect, initialModel, type Model, type TuiEvent, type ViewName } from "./model/model.ts";
import { update, wantsOf } from "./model/update.ts";
import { Feeder } from "./poller.ts";
import type { Source } from "./source.ts";

/** Options for `Tui`. */
export interface TuiOptions {
  readonly clock: Clock;
  readonly zone: Zone;
  readonly screen: Screen;
  readonly connect: () => Promise<Source>;
  /** See `FeederOptions.holder`. */
  readonly holder?: (() => number | undefined) | undefined;
  /** The initial view. Defaults to the overview. */
  readonly view?: ViewName | undefined;
  /** Suspends the process as Ctrl-Z would, and resolves when it resumes. Omit it on platforms without job control. */
  readonly suspend?: (() => Promise<void>) | undefined;
}

const frameMs = 100;
/** Minimum time between frames after user input. Other changes use `frameMs`. */
const typedMs = 30;
const tickMs = 1_000;

/** The terminal dashboard behind `kron tui`. */
export class Tui {
  readonly #options: TuiOptions;
  readonly #feeder: Feeder;
  #model: Model;
  #shown: readonly Row[] = [];
  #cancelFrame: CancelWait | undefined;
  #frameDueMs = Number.POSITIVE_INFINITY;
  #lastFrameMs = Number.NEGATIVE_INFINITY;
  #cancelTick: CancelWait | undefined;
  #isOver = false;
  #whenOver: () => void = () => undefined;

  constructor(options: TuiOptions) {
    const { clock, zone, screen, connect, holder, view = "overview" } = options;
    this.#options = options;
    this.#model = { ...initialModel(zone, clock.nowMs(), screen.columns, screen.rows), view };
    this.#feeder = new Feeder({ clock, connect, holder, dispatch: (event) => this.dispatch(event) });
  }

  /**
   * Runs until the user quits, and restores the terminal before resolving. Pass `isLive: false` if `source` reads from disk; the UI then
   * keeps trying to connect to a running scheduler.
   */
  async run(source: Source, isLive = true): Promise<void> {
    const over = new Promise<void>((resolve) => {
      this.#whenOver = resolve;
    });
    this.#enter();
    this.#feeder.start(source, isLive);
    this.#tick();
    await over;
    await this.#feeder.stop();
  }

  /** Restores the terminal and makes `run` resolve. */
  stop(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    for (const cancel of [this.#cancelFrame, this.#cancelTick]) cancel?.();
    this.#options.screen.leave();
    this.#whenOver();
  }

  /** Applies an event to the model, runs its effects, and schedules a frame. */
  dispatch(event: TuiEvent, delayMs = frameMs): void {
    if (this.#isOver) return;
    const { model, effects } = update(this.#model, event);
    const isChanged = model !== this.#model;
    // Render the first stats immediately.
    const isFirst = model.stats !== undefined && this.#model.stats === undefined;
    this.#model = model;
    for (const effect of effects) this.#do(effect);
    if (!isChanged || this.#isOver) return;
    this.#feeder.want(wantsOf(model));
    this.#showWithin(isFirst ? 0 : delayMs);
  }

  #do(effect: Effect): void {
    switch (effect.kind) {
      case "quit":
        this.stop();
        break;
      case "suspend":
        void this.#suspend();
        break;
      default:
        void this.#feeder.act(effect.action);
    }
  }

  #enter(): void {
    const { screen } = this.#options;
    const resized = (): void => this.dispatch({ kind: "resize", columns: screen.columns, rows: screen.rows });
    screen.enter((input) => this.#take(input), resized);
    this.#showWithin(0);
  }

  async #suspend(): Promise<void> {
    const { suspend, screen } = this.#options;
    if (suspend === undefined) return;
    screen.leave();
    await suspend();
    if (this.#isOver) return;
    this.#enter();
    this.dispatch({ kind: "resize", columns: screen.columns, rows: screen.rows }, 0);
  }

  #tick(): void {
    const { clock } = this.#options;
    const nowMs = clock.nowMs();
    this.dispatch({ kind: "tick", nowMs });
    // Tick on whole seconds, so countdowns advance evenly.
    this.#cancelTick = clock.wakeAfter(tickMs - (nowMs % tickMs), () => this.#tick());
  }

  #take(input: Input): void {
    if (input.kind === "key") this.dispatch({ kind: "key", key: input.key }, typedMs);
    else if (input.kind === "click") this.#clicked(input.column, input.row);
    else this.#pasted(input.text);
  }

  /** Pasted text is ignored outside the filter and the palette, where each character would trigger a shortcut. */
  #pasted(text: string): void {
    for (const key of text.replace(/[\r\n].*/s, "")) {
      const { kind } = this.#model.overlay;
      if (kind === "filter" || kind === "palette") this.dispatch({ kind: "key", key }, typedMs);
    }
  }

  #clicked(column: number, row: number): void {
    const hits = this.#shown[row]?.hits ?? [];
    const [, , hit] = hits.find(([from, to]) => column >= from && column < to) ?? [];
    if (hit !== undefined) this.dispatch({ kind: "hit", hit }, typedMs);
  }

  #showWithin(delayMs: number): void {
    const { clock } = this.#options;
    const nowMs = clock.monotonicMs();
    const atMs = Math.max(nowMs, this.#lastFrameMs + delayMs);
    if (atMs >= this.#frameDueMs) return;
    this.#cancelFrame?.();
    this.#frameDueMs = atMs;
    this.#cancelFrame = clock.wakeAfter(atMs - nowMs, () => this.#show());
  }

  #show(): void {
    const { clock, screen } = this.#options;
    this.#frameDueMs = Number.POSITIVE_INFINITY;
    this.#lastFrameMs = clock.monotonicMs();
    this.#shown = layout(this.#model, this.#model.columns, this.#model.rows);
    screen.show(this.#shown);
  }
}
