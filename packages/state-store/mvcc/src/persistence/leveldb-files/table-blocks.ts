/**
 * Verifies the blocks of a LevelDB table file. Each block is followed by its compression type (1 byte) and the masked
 * CRC-32C of the block and that type (4 bytes). The 48-byte footer, which ends in an 8-byte magic number, locates the
 * index and metaindex blocks, and those locate all other blocks:
 *
 *     [data]… [filter] [metaindex: locates filters] [index: locates data] footer
 *
 * Only the footer has no checksum. If a corrupt footer points to the wrong place, the bytes there fail their checksum.
 */
import { FieldReader } from './field-reader.ts';
import { type LevelFile, damagedAt } from './level-file.ts';

const trailerBytes = 5;
const footerBytes = 48;
const magic = Buffer.from('57fb808b247547db', 'hex');

const plain = 0;
const snappy = 1;

/** The location of a block in a table file, excluding the block's trailer. */
interface Block {
  readonly offset: number;
  readonly length: number;
}

/**
 * Verifies the checksum of each block in a table, and yields each block's size after verifying it.
 * @throws OperatingError `STATE_DAMAGED` at the first corrupt block
 */
export function* checkBlocks(table: LevelFile): Generator<number, void> {
  const { metaindex, index } = readFooter(table);
  for (const directory of [index, metaindex]) {
    checkBlock(table, directory);
    yield directory.length;
    for (const block of blocksIn(table, directory)) {
      checkBlock(table, block);
      yield block.length;
    }
  }
}

function readFooter(table: LevelFile): { readonly metaindex: Block; readonly index: Block } {
  const offset = table.bytes.length - footerBytes;
  if (offset < 0) throw damagedAt(table, 0, 'table file too short');
  const footer = table.bytes.subarray(offset);
  const magicStart = footerBytes - magic.length;
  if (!magic.equals(footer.subarray(magicStart)))
    throw damagedAt(table, offset, 'bad magic number in the table footer');
  const reader = new FieldReader(footer.subarray(0, magicStart));
  const blocks = { metaindex: readBlock(reader), index: readBlock(reader) };
  if (reader.isOdd) throw damagedAt(table, offset, 'malformed table footer');
  return blocks;
}

function readBlock(reader: FieldReader): Block {
  return { offset: reader.number(), length: reader.number() };
}

function checkBlock(table: LevelFile, { offset, length }: Block): void {
  const { bytes, codecs } = table;
  const end = offset + length;
  if (end + trailerBytes > bytes.length - footerBytes) {
    throw damagedAt(table, offset, `block of ${length} bytes is out of bounds`);
  }
  if (!codecs.matches(bytes.subarray(offset, end + 1), bytes.readUInt32LE(end + 1))) {
    throw damagedAt(table, offset, `checksum mismatch in a block of ${length} bytes`);
  }
}

/**
 * Returns the blocks that an index or metaindex block points to. The index block's checksum must already have been
 * verified.
 */
function blocksIn(table: LevelFile, directory: Block): readonly Block[] {
  const reader = new FieldReader(entriesOf(contentOf(table, directory)));
  const blocks: Block[] = [];
  while (!reader.isAtEnd) {
    // Skip the length of the key prefix that this entry shares with the previous entry.
    reader.number();
    const keyBytes = reader.number();
    const valueBytes = reader.number();
    reader.take(keyBytes);
    const value = new FieldReader(reader.take(valueBytes));
    blocks.push(readBlock(value));
    reader.isOdd ||= value.isOdd;
  }
  if (reader.isOdd) throw damagedAt(table, directory.offset, 'malformed index block');
  return blocks;
}

/**
 * Returns a block's entries without its trailing restart points. The trailer consists of their offsets and their count,
 * 4 bytes each.
 */
function entriesOf(content: Buffer): Buffer {
  const offsetCount = content.length < 4 ? 0 : content.readUInt32LE(content.length - 4);
  return content.subarray(0, Math.max(0, content.length - 4 * (1 + offsetCount)));
}

function contentOf(table: LevelFile, { offset, length }: Block): Buffer {
  const end = offset + length;
  const stored = table.bytes.subarray(offset, end);
  const compression = table.bytes[end];
  if (compression === plain) return stored;
  if (compression !== snappy) throw damagedAt(table, offset, 'unknown block compression type');
  try {
    return Buffer.from(table.codecs.uncompress(stored));
  } catch {
    throw damagedAt(table, offset, 'block cannot be decompressed');
  }
}
