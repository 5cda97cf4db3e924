/** Errors in the text of an expression, and their messages: with the line, and a mark below the place of the error. */

export interface Issue {
  /** Code points before the place of the error; `nowhere` for an error of the whole text. */
  readonly at: number;
  readonly message: string;
}

export const nowhere = -1;

/** The most errors that a message shows; it only counts the others. */
const maxShown = 100;
/** Longer lines are not repeated in a message. */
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

/** Wide characters get a wide mark, so that the marks stand below the text. */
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

/** The text of all issues, in the order of their places. */
export function issuesText(source: string, issues: readonly Issue[]): string {
  const points = Array.from(source);
  const shown = issues.slice(0, maxShown).toSorted((a, b) => a.at - b.at);
  const rest = issues.length - shown.length;
  return [
    ...shown.map((issue) => issueText(points, issue)),
    ...(rest > 0 ? [`${rest} more errors were truncated`] : []),
  ].join('\n');
}
