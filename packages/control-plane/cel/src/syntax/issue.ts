/** Defines CEL compile errors and formats them with the source line and a caret under the error position. */

export interface Issue {
  /** The source offset of the error in code points, or `nowhere` if the error has no position. */
  readonly at: number;
  readonly message: string;
}

export const nowhere = -1;

/** Maximum number of errors that one message lists. Further errors are only counted. */
const maxShown = 100;
/** Maximum length, in code points, of a source line that an error message quotes. A longer line is omitted. */
const maxLine = 16_384;

interface Place {
  readonly line: number;
  readonly column: number;
  readonly text: readonly string[];
}

function placeOf(points: readonly string[], at: number): Place {
  let start = 0;
  let line = 1;
  for (let i = 0; i < at && i < points.length; i++) {
    if (points[i] !== '\n') continue;
    line++;
    start = i + 1;
  }
  const end = points.indexOf('\n', start);
  return { line, column: at - start, text: points.slice(start, end === -1 ? points.length : end) };
}

/**
 * Returns the marker to print under a source character. Non-ASCII characters get the full-width marker, so that the
 * caret lines up.
 */
function mark(char: string | undefined, narrow: string, wide: string): string {
  return char !== undefined && char > '\u007F' ? wide : narrow;
}

function issueText(points: readonly string[], { at, message }: Issue): string {
  if (at === nowhere) return `ERROR: <input>:-1:0: ${message}`;
  const { line, column, text } = placeOf(points, at);
  const head = `ERROR: <input>:${line}:${column + 1}: ${message}`;
  if (text.length > maxLine) return head;
  const shown = text.map((char) => (char === '\t' ? ' ' : char));
  const dots = shown.slice(0, column).map((char) => mark(char, '.', '．'));
  return `${head}\n | ${shown.join('')}\n | ${dots.join('')}${mark(shown[column], '^', '＾')}`;
}

/** Formats compile errors as one message, sorted by source position. */
export function issuesText(source: string, issues: readonly Issue[]): string {
  const points = Array.from(source);
  const shown = issues.slice(0, maxShown).toSorted((a, b) => a.at - b.at);
  const rest = issues.length - shown.length;
  return [
    ...shown.map((issue) => issueText(points, issue)),
    ...(rest > 0 ? [`${rest} more errors were truncated`] : []),
  ].join('\n');
}
