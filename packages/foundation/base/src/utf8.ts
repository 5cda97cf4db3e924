/**
 * The text of UTF-8 bytes, in which invalid sequences become U+FFFD. An absent field of a protobuf message is the empty text, and
 * a text is returned as it is.
 */
export function decodeUtf8(bytes: Uint8Array | string | null | undefined): string {
  if (typeof bytes === 'string') return bytes;
  // protobufjs gives an absent field as an empty array, which has no `buffer`.
  return bytes?.length ? Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString() : '';
}
