/**
 * Parses just enough of a DNS message to relay and cache it: where its question ends, and the TTLs of its records (RFC
 * 1035, section 4). Records of unknown types pass through unchanged.
 */

const headerBytes = 12;
const optType = 41;
const soaType = 6;
/** Maximum time for which an answer is cached, whatever its TTL. */
const keptMaxSeconds = 30;
const keptMaxBytes = 2048;
export const responseCodeBits = 0x0f;
const truncatedBit = 0x02;
const unknownName = 3;

/**
 * Returns the cache key of a DNS query. Queries that differ only in their ID or in the case of the name have the same
 * key.
 */
export function questionKey(question: Buffer): string {
  const [header, rest] = [
    question.toString('latin1', 2, headerBytes),
    question.toString('latin1', questionEnd(question)),
  ];
  return `${header} ${questionText(question)} ${rest}`;
}

/**
 * Returns the name, type and class of a message's question as a string for comparisons. The name is converted to lower
 * case.
 * @throws RangeError if the message is truncated
 */
export function questionText(message: Buffer): string {
  const end = questionEnd(message);
  const name = message.toString('latin1', headerBytes, end - 4).toLowerCase();
  return `${name} ${message.readUInt32BE(end - 4)}`;
}

/**
 * Returns true if a query and its answer are small enough to cache. The caches limit only their number of entries, so
 * without this check one client could fill the memory with large messages.
 */
export function isSmallEnoughToKeep({ question, answer }: Readonly<Record<'question' | 'answer', Buffer>>): boolean {
  return question.length + answer.length <= keptMaxBytes;
}

/** Returns the number of seconds for which an answer may be cached, or 0 if it must not be cached. */
export function lifetimeSeconds(answer: Buffer): number {
  const code = answer.readUInt8(3) & responseCodeBits;
  if (isTruncated(answer) || (code !== 0 && code !== unknownName)) return 0;
  const records = findRecordTtls(answer);
  // A negative answer is cached for the TTL of its SOA record, so it cannot be cached without one.
  const isEmpty = answer.readUInt16BE(6) === 0;
  if (isEmpty && !records.some(({ type }) => type === soaType)) return 0;
  return Math.min(keptMaxSeconds, ...records.map(({ seconds }) => seconds));
}

interface AgeOptions {
  /** The query to respond to. Its ID and its spelling of the name are copied into the answer. */
  readonly question: Buffer;
  readonly seconds: number;
}

export function ageAnswer(answer: Buffer, { question, seconds }: AgeOptions): Buffer {
  const aged = Buffer.from(answer);
  question.copy(aged, 0, 0, 2);
  question.copy(aged, headerBytes, headerBytes, questionEnd(question));
  for (const record of findRecordTtls(answer)) aged.writeUInt32BE(Math.max(0, record.seconds - seconds), record.at);
  return aged;
}

interface Lifetime {
  readonly type: number;
  readonly at: number;
  readonly seconds: number;
}

function isTruncated(message: Buffer): boolean {
  return (message.readUInt8(2) & truncatedBit) !== 0;
}

/**
 * Returns the type, TTL and TTL offset of each record in a message. Returns an empty list if the truncation flag is
 * set, because such a message may end in the middle of a record.
 * @throws RangeError if a message without the truncation flag ends too early
 */
export function findRecordTtls(message: Buffer): readonly Lifetime[] {
  if (isTruncated(message)) return [];
  const records = message.readUInt16BE(6) + message.readUInt16BE(8) + message.readUInt16BE(10);
  const found: Lifetime[] = [];
  let at = questionEnd(message);
  for (let i = 0; i < records; i++) {
    at = nameEnd(message, at);
    const type = message.readUInt16BE(at);
    // Skip OPT records, which use the TTL field for EDNS flags.
    if (type !== optType) found.push({ type, at: at + 4, seconds: message.readUInt32BE(at + 4) });
    at += 10 + message.readUInt16BE(at + 8);
  }
  return found;
}

/**
 * Returns the offset of the first byte after a message's question.
 * @throws RangeError if the message ends too early
 */
function questionEnd(message: Buffer): number {
  return nameEnd(message, headerBytes) + 4;
}

function nameEnd(message: Buffer, start: number): number {
  let at = start;
  for (;;) {
    const length = message.readUInt8(at);
    if (length === 0) return at + 1;
    // A length byte of 0xc0 or more starts a two-byte compression pointer, which ends the name.
    if (length >= 0xc0) return at + 2;
    at += 1 + length;
  }
}
