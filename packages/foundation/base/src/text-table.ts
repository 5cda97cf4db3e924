/**
 * Formats rows as an aligned text table, in which each column is as wide as its longest cell. Also removes control
 * characters from text that is printed.
 */
import { stripVTControlCharacters } from 'node:util';
import { stringifyExactJson } from './exact-json.ts';

export function textTable(rows: readonly (readonly string[])[]): string {
  const widths: number[] = [];
  for (const row of rows) row.forEach((cell, i) => (widths[i] = Math.max(widths[i] ?? 0, cell.length)));
  return rows
    .map((row) =>
      row
        .map((cell, i) => blankControlCharacters(cell).padEnd(widths[i] ?? 0))
        .join('   ')
        .trimEnd(),
    )
    .join('\n');
}

/**
 * Replaces each control character with a space, so the length is unchanged. Use it for text from the cluster, whose
 * control characters could manipulate the terminal.
 */
export function blankControlCharacters(text: string): string {
  return text.replace(/\p{Cc}/gu, ' ');
}

/**
 * Makes untrusted text, such as a quoted file or a program's output, safe to print. It removes escape sequences such as
 * colors, keeps line breaks and tabs, and replaces other control characters with spaces.
 */
export function printableLines(text: string): string {
  return stripVTControlCharacters(text).replace(/(?![\n\t])\p{Cc}/gu, ' ');
}

/** Escapes the control characters and line separators that JSON and YAML serializers leave in double-quoted strings. */
export function escapeControlCharacters(serialized: string): string {
  return serialized.replace(
    /[\x7f-\x9f\u2028\u2029]/g,
    (one) => `\\u${one.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}

/** Formats a value as JSON that is safe to print, so that `printableLines` leaves it unchanged. */
export function jsonText(value: unknown, indent?: number): string {
  return escapeControlCharacters(stringifyExactJson(value, undefined, indent));
}
