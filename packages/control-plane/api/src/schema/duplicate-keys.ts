/**
 * Finds duplicate keys in JSON text. `JSON.parse` silently keeps the last value, but strict decoding must reject
 * duplicates. The scanner assumes that `JSON.parse` has accepted the text. It does not recurse, so deep nesting cannot
 * overflow the stack.
 */
import { closingQuote } from './parse-json.ts';

/** Maximum number of unknown fields, and of duplicate fields, reported for one object, as in Kubernetes. */
export const strictProblemsMax = 100;
/**
 * Maximum length of a field path in a message. Longer paths are truncated, because every problem nested under a long
 * key would repeat that key.
 */
const shownPathMaxLength = 1_000;

/** Truncates a field path for use in a message. */
export function shownPath(path: string): string {
  return path.length > shownPathMaxLength ? `${path.slice(0, shownPathMaxLength)}…` : path;
}

interface Frame {
  readonly path: string;
  /** The keys seen so far in this object. Undefined if the frame is an array. */
  readonly keys: Set<string> | undefined;
  index: number;
  key: string;
}

function pathOf(frame: Frame | undefined): string {
  if (frame === undefined) return '';
  if (frame.keys === undefined) return shownPath(`${frame.path}[${frame.index}]`);
  return shownPath(frame.path === '' ? frame.key : `${frame.path}.${frame.key}`);
}

/**
 * Returns a message such as `duplicate field "spec.replicas"` for each of the first `strictProblemsMax` duplicate keys.
 * @param unknown the messages about the text's unknown fields, which are merged into the result in order of appearance
 */
export function listStrictProblems(json: string, unknown: readonly string[] = []): readonly string[] {
  const found = new Set<string>();
  const unknownSet = new Set(unknown);
  const frames: Frame[] = [];
  let expectKey = false;
  for (let at = 0; at < json.length; at++) {
    const frame = frames.at(-1);
    const text = json[at];
    switch (text) {
      case '{':
      case '[':
        // An empty object is skipped without allocating a frame, because a request body can contain a million of them.
        if (json[at + 1] === '}') {
          at++;
          break;
        }
        frames.push({ path: pathOf(frame), keys: text === '{' ? new Set() : undefined, index: 0, key: '' });
        expectKey = text === '{';
        break;
      case '}':
      case ']':
        frames.pop();
        expectKey = false;
        break;
      case ',':
        if (frame?.keys === undefined && frame) frame.index++;
        expectKey = frame?.keys !== undefined;
        break;
      case '"': {
        const start = at;
        at = closingQuote(json, start);
        if (expectKey && frame?.keys)
          noteKey(frame, frame.keys, { text: json.slice(start, at + 1), found, unknown: unknownSet });
        expectKey = false;
        break;
      }
      default:
    }
  }
  return [...new Set([...found, ...unknown])];
}

function noteKey(
  frame: Frame,
  keys: Set<string>,
  {
    text,
    found,
    unknown,
  }: { readonly text: string; readonly found: Set<string>; readonly unknown: ReadonlySet<string> },
): void {
  frame.key = text.includes('\\') ? String(JSON.parse(text)) : text.slice(1, -1);
  const isDuplicate = keys.has(frame.key);
  keys.add(frame.key);
  if (found.size >= strictProblemsMax || (!isDuplicate && unknown.size === 0)) return;
  const field = `field ${JSON.stringify(pathOf(frame))}`;
  if (unknown.has(`unknown ${field}`)) found.add(`unknown ${field}`);
  else if (isDuplicate) found.add(`duplicate ${field}`);
}
