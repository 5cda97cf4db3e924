/**
 * Parses just enough of a DNS message to relay and cache it: the end of its question, and the TTLs of its records (RFC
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

/** Equal for questions that have the same answer. */
export function questionKey(question: Buffer): string {
  const [header, rest] = [
    question.toString('latin1', 2, headerBytes),
    question.toString('latin1', questionEnd(question)),
  ];
  return `${header} ${questionText(question)} ${rest}`;
}

/**
 * The question of a message, with its name compared case-insensitively.
 * @throws RangeError for a truncated message
 */
export function questionText(message: Buffer): string {
  const end = questionEnd(message);
  const name = message.toString('latin1', headerBytes, end - 4).toLowerCase();
  return `${name} ${message.readUInt32BE(end - 4)}`;
}

/** Caches count their entries. So an entry must be small, or one client could fill the memory with long questions and answers. */
export function isSmallEnoughToKeep({ question, answer }: Readonly<Record<'question' | 'answer', Buffer>>): boolean {
  return question.length + answer.length <= keptMaxBytes;
}

/** How long the answer may be cached; 0 for not at all. */
export function lifetimeSeconds(answer: Buffer): number {
  const code = answer.readUInt8(3) & responseCodeBits;
  if (isTruncated(answer) || (code !== 0 && code !== unknownName)) return 0;
  const records = findRecordTtls(answer);
  // A negative answer is kept as long as the zone's SOA record says.
  const isEmpty = answer.readUInt16BE(6) === 0;
  if (isEmpty && !records.some(({ type }) => type === soaType)) return 0;
  return Math.min(keptMaxSeconds, ...records.map(({ seconds }) => seconds));
}

interface AgeOptions {
  /** The question that the answer goes to: its id, and its name as it was written. */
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

/** Finds none in a truncated message, which may end in the middle of a record. @throws RangeError for another message that ends too early */
export function findRecordTtls(message: Buffer): readonly Lifetime[] {
  if (isTruncated(message)) return [];
  const records = message.readUInt16BE(6) + message.readUInt16BE(8) + message.readUInt16BE(10);
  const found: Lifetime[] = [];
  let at = questionEnd(message);
  for (let i = 0; i < records; i++) {
    at = nameEnd(message, at);
    const type = message.readUInt16BE(at);
    // In an OPT record this field is not a TTL.
    if (type !== optType) found.push({ type, at: at + 4, seconds: message.readUInt32BE(at + 4) });
    at += 10 + message.readUInt16BE(at + 8);
  }
  return found;
}

/** @throws RangeError for a message that ends too early */
function questionEnd(message: Buffer): number {
  return nameEnd(message, headerBytes) + 4;
}

function nameEnd(message: Buffer, start: number): number {
  let at = start;
  for (;;) {
    const length = message.readUInt8(at);
    if (length === 0) return at + 1;
    // A compression pointer to an earlier name.
    if (length >= 0xc0) return at + 2;
    at += 1 + length;
  }
}
