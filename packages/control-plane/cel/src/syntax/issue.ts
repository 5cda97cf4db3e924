/** Compile errors, and their messages with the source line and a caret. */

export interface Issue {
  /** Offset of the error in code points; `nowhere` for an error without a position. */
  readonly at: number;
  readonly message: string;
}

export const nowhere = -1;

/** Maximum number of errors in a message. The rest are only counted. */
const maxShown = 100;
/** Longer source lines are not quoted in a message. */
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

/** Wide characters get full-width padding, so that the caret lines up. */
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

/** Formats all issues, sorted by position. */
export function issuesText(source: string, issues: readonly Issue[]): string {
  const points = Array.from(source);
  const shown = issues.slice(0, maxShown).toSorted((a, b) => a.at - b.at);
  const rest = issues.length - shown.length;
  return [
    ...shown.map((issue) => issueText(points, issue)),
    ...(rest > 0 ? [`${rest} more errors were truncated`] : []),
  ].join('\n');
}
