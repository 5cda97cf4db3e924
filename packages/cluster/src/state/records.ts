/** The small JSON files in which a local cluster keeps what its user has asked for. */
import { existsSync, readFileSync } from 'node:fs';
import { OperatingError, messageOf } from '@flotilla/base';
import { type GenericSchema, parse } from 'valibot';
import { replaceFile } from './state-directory.ts';

/** Undefined if there is no such file. @throws OperatingError `STATE_BROKEN` */
export function readRecord<T>(file: string, schema: GenericSchema<unknown, T>): T | undefined {
  if (!existsSync(file)) return undefined;
  try {
    return parse(schema, JSON.parse(readFileSync(file, 'utf8')));
  } catch (cause) {
    const text = `${file} is damaged (${messageOf(cause)}): repair or remove it`;
    throw new OperatingError('STATE_BROKEN', text, { cause });
  }
}

export function writeRecord(file: string, record: object): void {
  replaceFile(file, `${JSON.stringify(record, undefined, 2)}\n`, { flush: true });
}
