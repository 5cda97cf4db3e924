/**
 * Removes `managedFields` from an object's JSON without parsing it. They account for about a third of the size of a
 * pod.
 */

const field = Buffer.from('"managedFields":[');
const quote = 0x22;
const comma = 0x2c;
const backslash = 0x5c;
const [openingBracket, closingBracket, openingBrace, closingBrace] = [0x5b, 0x5d, 0x7b, 0x7d];

/**
 * Returns the JSON without `metadata.managedFields`. This works only for JSON that has no whitespace and whose first
 * nested object is `metadata`. Any other JSON is returned unchanged.
 */
export function withoutManagedFields(json: Buffer): Buffer {
  const start = json.indexOf(field);
  if (start < 0 || !isInMetadata(json, start)) return json;
  const end = closingOf(json, start + field.length, json.length) + 1;
  // Also remove one adjacent comma, so that the result is valid JSON.
  const [from, to] = json[start - 1] === comma ? [start - 1, end] : [start, json[end] === comma ? end + 1 : end];
  const rest = Buffer.allocUnsafe(json.length - (to - from));
  json.copy(rest, json.copy(rest, 0, 0, from), to);
  return rest;
}

const metadataField = Buffer.from('"metadata":{');

/**
 * Returns true if a position is inside the top-level `metadata`. A pod template, or any part of a custom resource, may
 * also have a field named `managedFields`.
 */
function isInMetadata(json: Buffer, position: number): boolean {
  const content = json.indexOf(openingBrace, 1) + 1;
  const isMetadata = json.indexOf(metadataField) + metadataField.length === content;
  return isMetadata && closingOf(json, content, position) === position;
}

/**
 * Returns the position of the bracket or brace that closes the array or object containing `start`. Returns `limit` if
 * it is not closed before that position.
 */
function closingOf(json: Buffer, start: number, limit: number): number {
  let depth = 1;
  for (let at = start; at < limit; at++) {
    const byte = json[at];
    if (byte === quote) {
      for (at++; at < limit && json[at] !== quote; at++) if (json[at] === backslash) at++;
    } else if (byte === openingBracket || byte === openingBrace) {
      depth++;
    } else if ((byte === closingBracket || byte === closingBrace) && --depth === 0) {
      return at;
    }
  }
  return limit;
}
