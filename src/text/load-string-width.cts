/**
 * Loads string-width on first use, since most output doesn't need it. Measuring is synchronous, which rules out
 * `import()`.
 */

type StringWidth = (text: string) => number;

declare const require: (name: "string-width") => { readonly default: StringWidth };
declare const exports: { loadStringWidth: () => StringWidth };

/** Returns the string-width package's function. */
export declare function loadStringWidth(): StringWidth;

exports.loadStringWidth = () => require("string-width").default;
