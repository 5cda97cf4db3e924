/**
 * Expands and creates the abbreviations that transcripts use for long strings, lists and maps. `transcript.ts`
 * documents the syntax.
 */

function numbered(value: unknown, count: number): readonly unknown[] {
  const text = JSON.stringify(value);
  return Array.from({ length: count }, (_, index): unknown => JSON.parse(text.replaceAll('#', String(index))));
}

function expandedText(text: string): string {
  return text.replaceAll(/\{([^{}×]+)×(\d+)\}/gu, (_, part: string, count: string) => part.repeat(Number(count)));
}

function expandedList(items: readonly unknown[]): readonly unknown[] {
  const [item, mark] = items;
  const [, count] = /^×(\d+)$/u.exec(typeof mark === 'string' ? mark : '') ?? [];
  return (count === undefined ? items : numbered(item, Number(count))).map(expanded);
}

function expandedKeys(key: string): readonly string[] {
  const [, stem, count] = /^(.*)×(\d+)$/u.exec(key) ?? [];
  return (stem === undefined ? [key] : numbered(stem, Number(count))).map((one) => expandedText(String(one)));
}

/** Returns the value with all abbreviations expanded. */
export function expanded(value: unknown): unknown {
  if (typeof value === 'string') return expandedText(value);
  if (Array.isArray(value)) return expandedList(value);
  if (typeof value !== 'object' || value === null) return value;
  return Object.fromEntries(
    Object.entries(value).flatMap(([key, item]) => expandedKeys(key).map((one) => [one, expanded(item)])),
  );
}

/** Abbreviates each run of 30 or more identical letters in a line, for example as `{a×300}`. */
export function shortened(line: string): string {
  return line.replaceAll(/([a-z])\1{29,}/gu, (run, letter: string) => `{${letter}×${run.length}}`);
}
