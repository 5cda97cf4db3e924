/** Recognizes the first message of a TLS client. */

const [handshakeRecord, clientHello] = [22, 1];
const [recordHeadBytes, messageHeadBytes] = [5, 4];

/** Returns true if the bytes are exactly one ClientHello. The client then sends nothing until the server answers. */
export function isWholeClientHello(bytes: Buffer): boolean {
  const bodyBytes = bytes.length - recordHeadBytes - messageHeadBytes;
  if (bodyBytes < 0 || bytes[0] !== handshakeRecord || bytes[recordHeadBytes] !== clientHello) return false;
  return bytes.readUInt16BE(3) === messageHeadBytes + bodyBytes && bytes.readUIntBE(6, 3) === bodyBytes;
}
