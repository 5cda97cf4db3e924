/**
 * Decodes UTF-8 bytes to a string, replacing invalid sequences with U+FFFD. A missing value, such as an absent protobuf
 * field, gives the empty string. A string is returned unchanged.
 */
export function decodeUtf8(bytes: Uint8Array | string | null | undefined): string {
  if (typeof bytes === 'string') return bytes;
  if (Buffer.isBuffer(bytes)) return bytes.toString();
  // Check the length first, because protobufjs represents an absent bytes field as an empty array, which has no
  // `buffer`.
  return bytes?.length ? Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString() : '';
}
