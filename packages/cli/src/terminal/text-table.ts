/** Columns of text, each as wide as its longest cell. */
import { stripVTControlCharacters } from 'node:util';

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

/** For text from the cluster, whose control characters could rewrite the terminal. The length stays. */
export function blankControlCharacters(text: string): string {
  return text.replace(/\p{Cc}/gu, ' ');
}

/** For a message that may quote a stranger's file or a program's output. Line breaks and tabs stay; colors are dropped. */
export function printableLines(text: string): string {
  return stripVTControlCharacters(text).replace(/(?![\n\t])\p{Cc}/gu, ' ');
}
