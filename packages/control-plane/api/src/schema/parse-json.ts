/** Parses untrusted JSON with a limit on the nesting depth, because later code traverses the result recursively. */
import { parseExactJson } from '@flotilla/base';

/** Maximum nesting depth. Kubernetes allows 10,000; no object of any kind comes near either limit. */
export const jsonMaxDepth = 1000;

/** Returns the index of the quote that closes the string starting at index `opening`. The text must be valid JSON. */
export function closingQuote(json: string, opening: number): number {
  for (let at = json.indexOf('"', opening + 1); at >= 0; at = json.indexOf('"', at + 1)) {
    let backslashes = 0;
    while (json[at - backslashes - 1] === '\\') backslashes++;
    if (backslashes % 2 === 0) return at;
  }
  return json.length;
}

/** Returns the deepest nesting level of arrays and objects in JSON text. */
function depthOf(text: string): number {
  let depth = 0;
  let deepest = 0;
  for (let index = 0; index < text.length; index++) {
    const character = text[index];
    if (character === '"') index = closingQuote(text, index);
    else if (character === '{' || character === '[') deepest = Math.max(deepest, ++depth);
    else if (character === '}' || character === ']') depth--;
  }
  return deepest;
}

/**
 * Parses JSON text. Large integers are bigints.
 * @throws SyntaxError if the text is invalid or nested more deeply than `jsonMaxDepth`.
 */
export function parseJson(text: string): unknown {
  const value: unknown = parseExactJson(text);
  // Short text is not scanned: each nesting level takes at least two characters, so it cannot exceed the limit.
  if (text.length > 2 * jsonMaxDepth && depthOf(text) > jsonMaxDepth) throw new SyntaxError('exceeded max depth');
  return value;
}
