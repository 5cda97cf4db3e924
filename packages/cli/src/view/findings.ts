/** Findings as text: each cause, and below it what to do. */
import type { Finding } from '@flotilla/api';
import { blankControlCharacters } from '../terminal/text-table.ts';

export interface ShownStatus {
  readonly findings: readonly Finding[];
  /** The findings and the tables, for people. */
  readonly text: string;
  /** The contents of the tables, for `-o json`. */
  readonly details: object;
}

/** `!` marks a problem, and `?` a check that could not be made. */
export function renderFindings(findings: readonly Finding[]): string {
  if (findings.length === 0) return 'All is well.';
  return findings
    .map(
      ({ code, cause, remedy }) =>
        `${code === 'not-checked' ? '?' : '!'} ${blankControlCharacters(cause)}\n  To do: ${blankControlCharacters(remedy)}`,
    )
    .join('\n');
}
