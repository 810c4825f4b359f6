/**
 * The terminal UI's main loop: input becomes events, events update the model, and the model is rendered at a limited
 * frame rate.
 */

import type { Zone } from "../core/time/zone.ts";
import type { CancelWait, Clock } from "../ports.ts";
import type { Input, Screen } from "./blessed-screen.ts";
import { layout } from "./layout/layout.ts";
import type { Row } from "./layout/row.ts";
import { type Effect, initialModel, type Model, type TuiEvent, type ViewName } from "./model/model.ts";
import { subscriptionsFor, update } from "./model/update.ts";
import { Poller, type PollerOptions } from "./poller.ts";
import type { Source } from "./source.ts";

export interface TuiOptions {
  readonly clock: Clock;
  readonly zone: Zone;
  readonly screen: Screen;
  readonly connect: () => Promise<Source>;
  /** See `PollerOptions.holder`. */
  readonly holder?: (() => number | undefined) | undefined;
  /** See `PollerOptions.isOffline`. */
  readonly isOffline?: boolean | undefined;
  readonly absence?: PollerOptions["absence"];
  /** The initial view. Defaults to the overview. */
  readonly view?: ViewName | undefined;
  /** Suspends the process as Ctrl-Z would, and resolves when it resumes. Omit it on platforms without job control. */
  readonly suspend?: (() => Promise<void>) | undefined;
}

const frameMs = 100;
/** Minimum time between frames after user input. Other changes use `frameMs`. */
const inputFrameMs = 30;
const tickMs = 1_000;

/** The terminal dashboard behind `kron tui`. */
export class Tui {
  readonly #options: TuiOptions;
  readonly #poller: Poller;
  #model: Model;
  #renderedRows: readonly Row[] = [];
  #cancelFrame: CancelWait | undefined;
  #frameDueMs = Number.POSITIVE_INFINITY;
  #lastFrameMs = Number.NEGATIVE_INFINITY;
  #cancelTick: CancelWait | undefined;
  #isStopped = false;
  #onStopped: () => void = () => undefined;

  constructor(options: TuiOptions) {
    const { clock, zone, screen, connect, holder, absence, isOffline, view = "overview" } = options;
    this.#options = options;
    this.#model = { ...initialModel(zone, clock.nowMs(), screen.columns, screen.rows), view };
    this.#poller = new Poller({
      clock,
      connect,
      holder,
      absence,
      isOffline,
      dispatch: (event) => this.dispatch(event),
    });
  }

  /**
   * Runs until the user quits, and restores the terminal before resolving. Pass `isLive: false` if `source` reads from
   * disk; the UI then keeps trying to connect to a running scheduler, unless `isOffline` is set.
   */
  async run(source: Source, isLive = true): Promise<void> {
    const stopped = new Promise<void>((resolve) => {
      this.#onStopped = resolve;
    });

    this.#enter();
    this.#poller.start(source, isLive);
    this.#tick();

    await stopped;
    await this.#poller.stop();
  }

  /** Restores the terminal and makes `run` resolve. */
  stop(): void {
    if (this.#isStopped) return;
    this.#isStopped = true;
    for (const cancel of [this.#cancelFrame, this.#cancelTick]) cancel?.();
    this.#options.screen.leave();
    this.#onStopped();
  }

  /** Applies an event to the model, runs its effects, and schedules a frame. */
  dispatch(event: TuiEvent, delayMs = frameMs): void {
    if (this.#isStopped) return;

    const { model, effects } = update(this.#model, event);
    const isChanged = model !== this.#model;
    // Render the first stats immediately.
    const isFirst = model.stats !== undefined && this.#model.stats === undefined;

    this.#model = model;
    for (const effect of effects) this.#runEffect(effect);
    if (!isChanged || this.#isStopped) return;

    this.#poller.subscribe(subscriptionsFor(model));
    this.#scheduleRender(isFirst ? 0 : delayMs);
  }

  #runEffect(effect: Effect): void {
    switch (effect.kind) {
      case "quit":
        this.stop();
        break;
      case "suspend":
        void this.#suspend();
        break;
      default:
        void this.#poller.execute(effect.action);
    }
  }

  #enter(): void {
    const { screen } = this.#options;
    const onResize = (): void => this.dispatch({ kind: "resize", columns: screen.columns, rows: screen.rows });
    screen.enter((input) => this.#onInput(input), onResize);
    this.#scheduleRender(0);
  }

  async #suspend(): Promise<void> {
    const { suspend, screen } = this.#options;
    if (suspend === undefined) return;

    screen.leave();
    await suspend();
    if (this.#isStopped) return;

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

  #onInput(input: Input): void {
    if (input.kind === "key") this.dispatch({ kind: "key", key: input.key }, inputFrameMs);
    else if (input.kind === "click") this.#onClick(input.column, input.row);
    else this.#onPaste(input.text);
  }

  /**
   * Only filters, search, and the palette accept a paste (its first line). In a view, each character would trigger a
   * shortcut.
   */
  #onPaste(text: string): void {
    for (const key of text.replace(/[\r\n].*/s, "")) {
      const { kind } = this.#model.overlay;
      if (kind === "filter" || kind === "search" || kind === "jobFilter" || kind === "palette")
        this.dispatch({ kind: "key", key }, inputFrameMs);
    }
  }

  #onClick(column: number, row: number): void {
    const hits = this.#renderedRows[row]?.hits ?? [];
    const [, , hit] = hits.find(([from, to]) => column >= from && column < to) ?? [];
    if (hit !== undefined) this.dispatch({ kind: "hit", hit }, inputFrameMs);
  }

  #scheduleRender(delayMs: number): void {
    const { clock } = this.#options;
    const nowMs = clock.monotonicMs();
    const atMs = Math.max(nowMs, this.#lastFrameMs + delayMs);
    if (atMs >= this.#frameDueMs) return;

    this.#cancelFrame?.();
    this.#frameDueMs = atMs;
    this.#cancelFrame = clock.wakeAfter(atMs - nowMs, () => this.#render());
  }

  #render(): void {
    const { clock, screen } = this.#options;
    this.#frameDueMs = Number.POSITIVE_INFINITY;
    this.#lastFrameMs = clock.monotonicMs();
    this.#renderedRows = layout(this.#model, this.#model.columns, this.#model.rows);
    screen.show(this.#renderedRows);
  }
}
