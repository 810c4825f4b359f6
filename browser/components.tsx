/** Shared components. Preact escapes every value it renders, so user data can't inject markup. */

import { type ComponentChildren, Fragment, type VNode } from "preact";
import { useRef, useState } from "preact/hooks";
import { formatCount, formatIndentedJson } from "../src/text/format.ts";
import { sentence, sentences } from "../src/text/prose.ts";
import { shellQuote } from "../src/text/shell.ts";
import { type ApiError, connection } from "./connection.ts";
import { useForceUpdate, usePageState } from "./live.ts";
import { currentRoute, hrefWithQuery, replaceQuery } from "./route.ts";

/**
 * A loaded screen. Each screen is an async function that fetches its data and returns this, so the previous screen
 * stays up while it loads.
 */
export interface ScreenView {
  readonly title: string;
  /** False while the server is still aggregating, so the data may be partial. */
  readonly isComplete?: boolean;
  readonly content: VNode;
}

export interface WithChildren {
  readonly children?: ComponentChildren;
}

const triangle = "M8 2.5l6.2 11H1.8zM8 6.8v2.6m0 2v.1";
const circle = "M2.5 8a5.5 5.5 0 1 0 11 0a5.5 5.5 0 1 0-11 0";
const cross = "M4 4l8 8m0-8l-8 8";
const check = "M3 8.5l3.2 3.2L13 5";
const rotation = "M13 8a5 5 0 1 1-1.6-3.7M13 2v3h-3";
const icons = {
  failed: ["bad", cross],
  missed: ["warn", "M2.5 6V4h2m2.5 0h2m2.5 0h2v2m0 4v2h-2M9 12H7m-2.5 0h-2v-2"],
  waiting: ["warn", `${circle}M5.5 8h5`],
  running: ["live", "M5 3.5l7 4.5-7 4.5z"],
  succeeded: ["", check],
  scheduled: ["faint", `${circle}M8 5v3l2 1.5`],
  paused: ["faint", "M5.5 4v8m5-8v8"],
  cancelled: ["faint", `${circle}M4.2 11.8l7.6-7.6`],
  skipped: ["faint", "M3.5 4l4 4-4 4m5-8l4 4-4 4"],
  started: ["faint", rotation],
  retrying: ["warn", rotation],
  dismissed: ["faint", cross],
  passed: ["faint", check],
  critical: ["bad", triangle],
  warning: ["warn", triangle],
  held: ["warn", "M5.5 4v8m5-8v8"],
  theme: ["", `${circle}M8 3v10m1.5-9.5v9M11 4v8m1.25-6v4`],
  none: ["", ""],
} as const;

export type IconName = keyof typeof icons;

/** A status icon. Hidden from screen readers, since the adjacent text says the same. */
export function Icon({ name }: { readonly name: IconName }): VNode {
  const [tone, path] = icons[name];
  return (
    <svg class={`icon ${tone}`} viewBox="0 0 16 16" aria-hidden="true">
      <path d={path} />
    </svg>
  );
}

/** Returns the CSS class for an icon's color. */
export function iconTone(name: IconName): string {
  const [tone] = icons[name];
  return tone;
}

/** A queue's or task's name. A long one wraps at its separators, since truncated names tend to look alike. */
export function Name({ children }: { readonly children: string }): VNode {
  return (
    <span class="anywhere">
      {children.split(/(?<=[.:_/])/).flatMap((part, index) => [index > 0 && <wbr key={String(index)} />, part])}
    </span>
  );
}

/** A timestamp, with the exact time in a tooltip. */
export function Time({ atMs, children }: WithChildren & { readonly atMs: number }): VNode {
  const { times } = usePageState();
  return (
    <time dateTime={new Date(atMs).toISOString()} title={times.exact(atMs)}>
      {children ?? times.when(atMs)}
    </time>
  );
}

/** A screen's heading, summary line, and controls. */
export function Title({
  name,
  badge,
  description,
  children,
}: WithChildren & { readonly name: string; readonly badge?: VNode; readonly description: ComponentChildren }): VNode {
  return (
    <div class="title">
      <div>
        <h1>
          {name}
          {badge && <> {badge}</>}
        </h1>
        <p class="description">{description}</p>
      </div>
      {children}
    </div>
  );
}

/** Breadcrumbs. A step without an `href` is plain text. */
export function Breadcrumbs({ steps }: { readonly steps: readonly (readonly [name: string, href?: string])[] }): VNode {
  return (
    <nav class="crumbs" aria-label="Breadcrumb">
      <ol>
        {steps.map(([name, href]) => (
          <li key={href}>{href === undefined ? name : <a href={href}>{name}</a>}</li>
        ))}
      </ol>
    </nav>
  );
}

/** A titled section. `note` appears to the right of the heading. */
export function Section({
  name,
  note,
  children,
}: WithChildren & { readonly name: string; readonly note?: ComponentChildren }): VNode {
  return (
    <section>
      <header>
        <h2 class="truncate">{name}</h2>
        <span class="faint">{note}</span>
      </header>
      {children}
    </section>
  );
}

/** A description list. Entries with an empty value are omitted. */
export function DescriptionList({
  items,
}: {
  readonly items: readonly (readonly [string, ComponentChildren])[];
}): VNode {
  return (
    <dl class="details">
      {items
        .filter(([, value]) => value)
        .map(([name, value], index) => (
          <Fragment key={name + String(index)}>
            <dt>{name}</dt>
            <dd>{value}</dd>
          </Fragment>
        ))}
    </dl>
  );
}

/** A preformatted block. It's focusable so that it can be scrolled with the keyboard. */
export function Code({ wraps = false, children }: WithChildren & { readonly wraps?: boolean }): VNode {
  return (
    <pre class={wraps ? "box wraps" : "box"} tabIndex={0}>
      {children}
    </pre>
  );
}

/** Shows the equivalent CLI command, shell-quoted, with a Copy button. */
export function ShellCommand({ args }: { readonly args: readonly string[] }): VNode {
  const command = args.map(shellQuote).join(" ");
  const element = useRef<HTMLElement>(null);
  const [copied, setCopied] = useState("");

  const copy = (): void => {
    if (element.current !== null) getSelection()?.selectAllChildren(element.current);
    // Unlike `navigator.clipboard`, this works without HTTPS.
    if (document.execCommand("copy")) setCopied(command);
  };

  const button = (
    <button type="button" class="bare" onClick={copy}>
      {copied === command ? "Copied" : "Copy"}
    </button>
  );

  return (
    <Section name="CLI equivalent" note={button}>
      <Code wraps>
        <span ref={element}>{command}</span>
      </Code>
    </Section>
  );
}

/** A segmented control. Each option is a link that sets the query parameter `name`. */
export function SegmentedControl(props: {
  readonly label: string;
  readonly name: string;
  readonly selected: string;
  readonly choices: readonly (readonly [value: string, text: string])[];
}): VNode {
  return (
    <nav class="choice" aria-label={props.label}>
      {props.choices.map(([value, text]) => (
        <a
          key={value}
          href={hrefWithQuery({ [props.name]: value, after: "" })}
          aria-current={value === props.selected || undefined}
        >
          {text}
        </a>
      ))}
    </nav>
  );
}

const debounceMs = 150;

/** Binds a text input to the query parameter `name`. Returns the text and a setter that debounces URL updates. */
export function useQueryParam(name: string, defaultValue = ""): readonly [string, (text: string) => void] {
  const [typed, setTyped] = useState<string>();
  const debounce = useRef<ReturnType<typeof setTimeout> | undefined>(undefined);

  const setText = (text: string): void => {
    const hashWhenTyped = location.hash;
    setTyped(text);
    clearTimeout(debounce.current);
    debounce.current = setTimeout(() => {
      if (location.hash === hashWhenTyped) replaceQuery({ [name]: text || (defaultValue && " "), after: "" });
      setTyped(undefined);
    }, debounceMs);
  };

  const stored = currentRoute().query.get(name) ?? defaultValue;
  return [typed ?? (stored === " " ? "" : stored), setText];
}

/** A filter-as-you-type input, bound to the `q` query parameter. */
export function Filter({ label }: { readonly label: string }): VNode {
  const [text, setText] = useQueryParam("q");
  return <input type="search" aria-label={label} placeholder={label} maxLength={200} {...bindText(text, setText)} />;
}

/**
 * Keeps a list's order while it's hovered or focused, and holds new rows behind a button. Values still update, and
 * removed rows go, so every row is current. Give it a `key` that changes with the filters.
 */
export function StableList<Row>(props: {
  readonly rows: readonly Row[];
  readonly keyOf: (row: Row) => string;
  /** Holds the rows regardless of the pointer, and hides the button. */
  readonly isHeld?: boolean;
  /** Keeps removed rows in place too, for a list that shows them as removed. */
  readonly marksRemoved?: boolean;
  readonly children: (rows: readonly Row[]) => ComponentChildren;
}): VNode {
  const { rows, keyOf, isHeld = false, marksRemoved = false } = props;
  const element = useRef<HTMLDivElement>(null);
  const shown = useRef<readonly Row[]>([]);
  const redraw = useForceUpdate();

  const latest = new Map(rows.map((row) => [keyOf(row), row]));
  const remaining = shown.current.flatMap((row) => latest.get(keyOf(row)) ?? (marksRemoved ? [row] : []));
  const isFrozen = remaining.length > 0 && (isHeld || element.current?.matches(":hover, :focus-within") === true);
  shown.current = isFrozen ? remaining : rows;
  const newCount = rows.length - shown.current.filter((row) => latest.has(keyOf(row))).length;

  const showAll = (): void => {
    shown.current = [];
    redraw();
  };

  return (
    <div class="stable-list" ref={element} onPointerLeave={redraw}>
      {newCount > 0 && !isHeld && (
        <button type="button" class="new" onClick={showAll}>
          {formatCount(newCount)} new
        </button>
      )}
      {props.children(shown.current)}
    </div>
  );
}

const maxInitialLines = 10;

/** A list of lines that shows the first few, and the rest on request. */
export function ExpandableLines({ children }: { readonly children: readonly VNode[] }): VNode {
  const [isExpanded, setExpanded] = useState(false);
  const shown = isExpanded ? children : children.slice(0, maxInitialLines);
  return (
    <ul class="lines">
      {shown}
      {shown.length < children.length && (
        <li>
          <button type="button" class="text" onClick={() => setExpanded(true)}>
            Show {formatCount(children.length - shown.length)} more
          </button>
        </li>
      )}
    </ul>
  );
}

/** Shown in place of a section that couldn't load. `subject` completes "Couldn't load". */
export function LoadError({ subject, apiError }: { readonly subject: string; readonly apiError: ApiError }): VNode {
  return (
    <div class="load-error">
      <p>
        <b>Couldn't load {subject}.</b> <span class="soft">{formatApiError(apiError)}</span>
      </p>
      <button type="button" onClick={() => connection.dispatchEvent(new Event("useraction"))}>
        Try again
      </button>
    </div>
  );
}

/** Formats a server error and its hint. */
export function formatApiError({ message, hint }: Pick<ApiError, "message" | "hint">): string {
  return sentences(sentence(message), sentence(hint));
}

export function Link(props: WithChildren & { readonly href: string; readonly onClick?: () => void }): VNode {
  return <a class="link" {...props} />;
}

export function ButtonLink(props: WithChildren & { readonly href: string }): VNode {
  return <a class="button" {...props} />;
}

export function ErrorMessage(props: WithChildren): VNode {
  return <p class="bad" role="alert" {...props} />;
}

export function JsonSection({ name, value }: { readonly name: string; readonly value: unknown }): VNode {
  return (
    <Section name={name}>
      <Code wraps>{formatIndentedJson(value)}</Code>
    </Section>
  );
}

/** Returns the props that tie a text field to its state. */
export function bindText(value: string, setValue: (text: string) => void) {
  return { value, onInput: (event: { currentTarget: { value: string } }) => setValue(event.currentTarget.value) };
}
