/** Formats the findings of `flotilla status` as text: each problem's cause, with its remedy on the next line. */
import type { Finding } from '@flotilla/api';
import { blankControlCharacters } from '../terminal/text-table.ts';

export interface ShownStatus {
  readonly findings: readonly Finding[];
  /** The findings and the tables as human-readable text. */
  readonly text: string;
  /** The data of the tables, which `-o json` prints. */
  readonly details: object;
}

/** Formats findings as text. `!` marks a problem, and `?` marks a check that could not be run. */
export function renderFindings(findings: readonly Finding[]): string {
  if (findings.length === 0) return 'All is well.';
  return findings
    .map(
      ({ code, cause, remedy }) =>
        `${code === 'not-checked' ? '?' : '!'} ${blankControlCharacters(cause)}\n  To do: ${blankControlCharacters(remedy)}`,
    )
    .join('\n');
}
