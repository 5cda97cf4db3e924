/** Turns the files that users write into text. They are UTF-8, or have a byte order mark that says otherwise. */
import { readFileSync } from 'node:fs';
import { getBOMEncoding } from '@exodus/bytes/encoding-lite.js';
import { OperatingError } from '../errors.ts';

/** @throws OperatingError `TEXT_INVALID`, or Node's error if the file can't be read */
export function readTextFile(file: string): string {
  return decodeText(readFileSync(file), file);
}

/**
 * @param file the name for messages
 * @throws OperatingError `TEXT_INVALID`, which names the line, for an invalid byte or a NUL character
 */
export function decodeText(bytes: Uint8Array, file: string): string {
  const encoding = getBOMEncoding(bytes) ?? 'utf-8';
  const refuse = (text: string, character: string, problem: string): OperatingError => {
    const line = text.slice(0, text.indexOf(character)).split('\n').length;
    return new OperatingError('TEXT_INVALID', `line ${line} of ${file} ${problem}: save the file as UTF-8`);
  };
  let text: string;
  try {
    text = new TextDecoder(encoding, { fatal: true }).decode(bytes);
  } catch {
    throw refuse(new TextDecoder(encoding).decode(bytes), '\uFFFD', `is not valid ${encoding.toUpperCase()}`);
  }
  if (text.includes('\0')) throw refuse(text, '\0', 'has a NUL character');
  return text;
}
