/** Parses untrusted JSON. Its depth is limited, because later code walks it recursively. */

/** Maximum nesting depth. Kubernetes allows 10,000; no object of any kind comes near either limit. */
export const jsonMaxDepth = 1000;

/** The index of the quote that closes the string beginning at `opening`. The text must be valid JSON. */
export function closingQuote(json: string, opening: number): number {
  for (let at = json.indexOf('"', opening + 1); at >= 0; at = json.indexOf('"', at + 1)) {
    let backslashes = 0;
    while (json[at - backslashes - 1] === '\\') backslashes++;
    if (backslashes % 2 === 0) return at;
  }
  return json.length;
}

/** The maximum nesting depth of arrays and objects. */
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

/** Throws `SyntaxError` on invalid or too deeply nested JSON. */
export function parseJson(text: string): unknown {
  const value: unknown = JSON.parse(text);
  // Each level takes two characters.
  if (text.length > 2 * jsonMaxDepth && depthOf(text) > jsonMaxDepth) throw new SyntaxError('exceeded max depth');
  return value;
}
