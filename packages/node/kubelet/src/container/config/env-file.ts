/**
 * Reads `fileKeyRef` variables from an env file that an earlier container wrote to a volume. The format is Kubernetes'
 * subset of shell syntax:
 *
 *     # A comment.
 *     NAME='taken literally,
 *     over several lines too' # A comment.
 */
import { closeSync, openSync, readSync, statSync } from 'node:fs';
import type { EnvVarSource } from '@flotilla/api';
import { OperatingError, errorMessageOf } from '@flotilla/base';
import type { VolumePaths } from '../../volume/pod-volumes.ts';
import { withResolved } from '../../volume/sub-path.ts';

/**
 * The maximum size of an env file. A container writes the file, so without a limit it could exhaust the kubelet's
 * memory.
 */
const fileMaxBytes = 1 << 20;

/** Matches one blank line, comment line or assignment. Whitespace after `=` assigns the empty value, as in a shell. */
const entry = /[ \t]*(?:#[^\n]*|([^\s=#][^=\n]*)(?<![ \t])=(?:'([^']*)'|(?=[ \t]))(?:[ \t]+(?:#[^\n]*)?)?)?(?:\n|$)/y;

/**
 * Returns the value of a `fileKeyRef` variable, or undefined if the reference is optional and the file or key does not
 * exist.
 * @throws OperatingError `CONTAINER_CONFIG` if the file is invalid, or if the volume or a required key is missing
 */
export function variableFromFile(
  { volumeName, path, key, optional = false }: NonNullable<EnvVarSource['fileKeyRef']>,
  volumes: VolumePaths,
): string | undefined {
  const volume = volumes.get(volumeName);
  if (volume === undefined) throw new OperatingError('CONTAINER_CONFIG', `cannot find volume "${volumeName}"`);
  let value: string | undefined;
  try {
    value = withResolved(volume, path, ({ pinned }) => pinned && valueIn(readRegularFile(pinned), key));
  } catch (error) {
    const message = `couldn't parse env file "${path}": ${errorMessageOf(error)}`;
    throw new OperatingError('CONTAINER_CONFIG', message, { cause: error });
  }
  if (value !== undefined || optional) return value;
  throw new OperatingError('CONTAINER_CONFIG', `environment variable key "${key}" not found in file "${path}"`);
}

function readRegularFile(path: string): string {
  if (!statSync(path).isFile()) throw new OperatingError('CONTAINER_CONFIG', 'it is not a regular file');
  const [fd, bytes] = [openSync(path, 'r'), Buffer.allocUnsafe(fileMaxBytes + 1)];
  try {
    const length = readSync(fd, bytes, 0, bytes.length, 0);
    if (length > fileMaxBytes) throw new OperatingError('CONTAINER_CONFIG', `the file exceeds ${fileMaxBytes} bytes`);
    return bytes.toString('utf8', 0, length).replaceAll('\r\n', '\n');
  } finally {
    closeSync(fd);
  }
}

/**
 * Returns the value of the first assignment of `key` in an env file. Error messages never quote the file, because it
 * may contain secrets.
 */
function valueIn(text: string, key: string): string | undefined {
  for (let at = 0; at < text.length; at = entry.lastIndex) {
    entry.lastIndex = at;
    const found = entry.exec(text);
    if (!found) {
      const line = text.slice(0, at).split('\n').length;
      throw new OperatingError('CONTAINER_CONFIG', `line ${line} does not have the form NAME='value'`);
    }
    if (found[1] === key) return found[2] ?? '';
  }
  return undefined;
}
