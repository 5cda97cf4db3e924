/** Volumes that are paths of the machine. If the path is missing, some types create it, and others wait for it. */
import { chmodSync, mkdirSync, statSync, writeFileSync, type Stats } from 'node:fs';
import type { HostPathVolumeSource } from '@flotilla/api';
import { OperatingError } from '@flotilla/base';

type Test = 'isDirectory' | 'isFile' | 'isSocket' | 'isCharacterDevice' | 'isBlockDevice';

interface HostPathType {
  readonly test: Test;
  /** The expected kind of file, for the error message. */
  readonly what: string;
  make?(path: string): void;
}

const makeDirectory = (path: string): void => {
  mkdirSync(path, { recursive: true });
  chmodSync(path, 0o755);
};

const types: Readonly<Record<string, HostPathType>> = {
  Directory: { test: 'isDirectory', what: 'a directory' },
  DirectoryOrCreate: { test: 'isDirectory', what: 'a directory', make: makeDirectory },
  File: { test: 'isFile', what: 'a file' },
  FileOrCreate: {
    test: 'isFile',
    what: 'a file',
    make: (path) => writeFileSync(path, '', { mode: 0o644, flag: 'wx' }),
  },
  Socket: { test: 'isSocket', what: 'a socket file' },
  CharDevice: { test: 'isCharacterDevice', what: 'a character device' },
  BlockDevice: { test: 'isBlockDevice', what: 'a block device' },
};

/** @throws OperatingError `MOUNT_FAILED` while the path is not what the pod needs */
export function prepareHostPath({ path, type = '' }: HostPathVolumeSource): string {
  const found = (): Stats | undefined => statSync(path, { throwIfNoEntry: false });
  // A missing path without a type becomes a directory, as with other container runtimes.
  const { test, what, make } = types[type] ?? { make: makeDirectory, test: undefined, what: '' };
  if (!found()) make?.(path);
  if (test !== undefined && found()?.[test]() !== true) {
    throw new OperatingError('MOUNT_FAILED', `hostPath type check failed: ${path} is not ${what}`);
  }
  return path;
}
