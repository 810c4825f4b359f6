const normal = [0x000000, 0xcd0000, 0x00cd00, 0xcdcd00, 0x0000ee, 0xcd00cd, 0x00cdcd, 0xe5e5e5];
const bright = [0x7f7f7f, 0xff0000, 0x00ff00, 0xffff00, 0x5c5cff, 0xff00ff, 0x00ffff, 0xffffff];

/** Converts an xterm 256-color index to 0xRRGGBB. */
export function xtermColor(index: number): number {
  if (index < 16) return [...normal, ...bright][index] ?? 0;
  if (index >= 232) return (8 + 10 * (index - 232)) * 0x010101;
  const steps = [36, 6, 1].map((size) => Math.floor((index - 16) / size) % 6);
  return steps.reduce((color, step) => color * 256 + (step === 0 ? 0 : 55 + 40 * step), 0);
}
