/**
 * Defines where an API server's configuration comes from. Every file that a flag or another file names is read through
 * a `FileSource`, so that the primary can record its one reading, and each worker can start from that record.
 */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { OperatingError } from '@flotilla/base';
import { machineCas } from '@flotilla/base/machine-cas';
import { readTextFile } from '@flotilla/base/text-file';

export type ManifestFiles = readonly { readonly name: string; readonly text: string }[];

export interface FileSource {
  readText(this: void, path: string): string;
  /** Returns the YAML and JSON files of a directory, sorted by name. */
  readManifests(directory: string): ManifestFiles;
  readMachineCas(this: void): readonly string[];
}

/** The content of every file and directory that has been read, by path. It has keys, so it never goes to a disk. */
export interface Reading {
  readonly texts: Map<string, string>;
  readonly directories: Map<string, ManifestFiles>;
  machineCas?: readonly string[];
}

export const diskFiles: FileSource = {
  readText: (path) => readTextFile(path),
  readMachineCas: () => machineCas(process.env),
  readManifests: (directory) =>
    readdirSync(directory, { withFileTypes: true })
      .filter((entry) => !entry.isDirectory() && /\.(?:ya?ml|json)$/iu.test(entry.name))
      .map(({ name }) => name)
      .toSorted()
      .map((name) => ({ name, text: readTextFile(join(directory, name)) })),
};

/** Returns a source that reads each path from the disk once, and a function that returns all that it has read. */
export function recordFiles(): { readonly source: FileSource; readonly getReading: () => Reading } {
  const reading: Reading = { texts: new Map(), directories: new Map() };
  const source = readThrough(reading, diskFiles);
  // The machine's CAs are read at their first use, which may be in a worker.
  return { source, getReading: () => ({ ...reading, machineCas: source.readMachineCas() }) };
}

/** Returns a source that has only the recorded files. */
export function replayFiles(reading: Reading): FileSource {
  const refuse = (path: string): never => {
    throw new OperatingError('INVALID_OPTIONS', `${path} is not in the configuration that the primary has read`);
  };
  return readThrough(reading, {
    readText: refuse,
    readManifests: refuse,
    readMachineCas: () => refuse('the CA bundle'),
  });
}

function readThrough(reading: Reading, origin: FileSource): FileSource {
  const { texts, directories } = reading;
  const once = <T>(known: Map<string, T>, path: string, read: () => T): T => {
    const content = known.get(path) ?? read();
    known.set(path, content);
    return content;
  };
  return {
    readText: (path) => once(texts, path, () => origin.readText(path)),
    readManifests: (directory) => once(directories, directory, () => origin.readManifests(directory)),
    readMachineCas: () => (reading.machineCas ??= origin.readMachineCas()),
  };
}
