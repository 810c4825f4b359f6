/** Longer words aren't compared, since the cost is the product of the two lengths. */
const maxWordLength = 64;

/**
 * Returns the closest candidate, ignoring case, or undefined if it needs more than one edit per three letters. An edit
 * inserts, deletes, or replaces a letter, or swaps two adjacent ones.
 */
export function nearestWord(word: string, candidates: Iterable<string>): string | undefined {
  if (word.length === 0 || word.length > maxWordLength) return undefined;

  const lowercase = word.toLowerCase();
  let nearest: string | undefined;
  let minEdits = Math.floor(word.length / 3) + 1;
  for (const candidate of candidates) {
    if (Math.abs(candidate.length - word.length) >= minEdits) continue;
    const edits = editDistance(lowercase, candidate.toLowerCase());
    if (edits < minEdits) {
      minEdits = edits;
      nearest = candidate;
    }
  }
  return nearest;
}

/**
 * Returns a "Did you mean" hint for the closest candidate, formatted by `format`, or undefined if none is close enough.
 */
export function didYouMean(
  word: string,
  candidates: Iterable<string>,
  format: (candidate: string) => string = String,
): string | undefined {
  const suggestion = nearestWord(word, candidates);
  return suggestion === undefined ? undefined : `Did you mean ${format(suggestion)}?`;
}

/** Like `didYouMean`, for run IDs. Ignores `run_` and leading zeros, which people tend to omit. */
export function didYouMeanRun(word: string, runIds: Iterable<string>): string | undefined {
  const shortOf = (runId: string): string => runId.replace(/^(run)?[_-]?0*/i, "");
  const byShort = new Map(Array.from(runIds, (runId) => [shortOf(runId), runId]));
  return didYouMean(shortOf(word), byShort.keys(), (short) => byShort.get(short) as string);
}

/** The restricted Damerau-Levenshtein distance, in which no letter is edited twice. */
function editDistance(from: string, to: string): number {
  let beforeLast: number[] = [];
  let last = Array.from({ length: to.length + 1 }, (_, column) => column);
  for (let row = 1; row <= from.length; row += 1) {
    const current = [row];
    for (let column = 1; column <= to.length; column += 1) {
      const same = from[row - 1] === to[column - 1];
      let edits = Math.min(at(last, column) + 1, at(current, column - 1) + 1, at(last, column - 1) + (same ? 0 : 1));
      const swapped = row > 1 && column > 1 && from[row - 1] === to[column - 2] && from[row - 2] === to[column - 1];
      if (swapped) edits = Math.min(edits, at(beforeLast, column - 2) + 1);
      current.push(edits);
    }

    beforeLast = last;
    last = current;
  }
  return at(last, to.length);
}

/** Rows are filled before they're read, so the index is always in bounds. */
function at(row: readonly number[], column: number): number {
  return row[column] as number;
}
