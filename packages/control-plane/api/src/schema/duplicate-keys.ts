/**
 * Finds keys that a JSON text gives twice: JSON.parse keeps the last one and says nothing, strict decoding must refuse them.
 * A scan over the tokens of a text that JSON.parse has accepted; no recursion, so depth costs no stack.
 */
import { closingQuote } from './parse-json.ts';

/** Kubernetes reports no more problems of one kind than this. */
export const strictProblemsMax = 100;
/** Longer paths are cut: each problem below a long key would repeat it. */
const shownPathMaxLength = 1_000;

/** A path as messages show it. */
export function shownPath(path: string): string {
  return path.length > shownPathMaxLength ? `${path.slice(0, shownPathMaxLength)}…` : path;
}

interface Frame {
  readonly path: string;
  /** Undefined in an array. */
  readonly keys: Set<string> | undefined;
  index: number;
  key: string;
}

function pathOf(frame: Frame | undefined): string {
  if (frame === undefined) return '';
  if (frame.keys === undefined) return shownPath(`${frame.path}[${frame.index}]`);
  return shownPath(frame.path === '' ? frame.key : `${frame.path}.${frame.key}`);
}

/** The paths of the first duplicates, such as `spec.replicas`, each once, in the order of the text. */
export function duplicateKeys(json: string): readonly string[] {
  const found = new Set<string>();
  const frames: Frame[] = [];
  let expectKey = false;
  for (let at = 0; at < json.length; at++) {
    const frame = frames.at(-1);
    const text = json[at];
    switch (text) {
      case '{':
      case '[':
        // An empty object has no keys, and a body can have a million of them.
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
        if (expectKey && frame?.keys) noteKey(frame, frame.keys, { text: json.slice(start, at + 1), found });
        expectKey = false;
        break;
      }
      default:
    }
  }
  return [...found];
}

function noteKey(
  frame: Frame,
  keys: Set<string>,
  { text, found }: { readonly text: string; readonly found: Set<string> },
): void {
  frame.key = text.includes('\\') ? String(JSON.parse(text)) : text.slice(1, -1);
  if (keys.has(frame.key) && found.size < strictProblemsMax) found.add(pathOf(frame));
  keys.add(frame.key);
}
