/**
 * Finds the Node.js executable to use for child processes, even if the running installation has since been removed (for
 * example, by `nvm uninstall`).
 */
import { chmodSync, copyFileSync, existsSync, mkdirSync, renameSync, rmSync } from 'node:fs';
import { dirname } from 'node:path';
import { OperatingError, errorMessageOf } from '../errors.ts';

/**
 * The name of the environment variable that gives the path for a backup copy of the Node.js executable. All processes
 * of a cluster share that copy.
 */
export const nodeCopyVariable = 'FLOTILLA_NODE_COPY';

/**
 * Returns the path of the Node.js executable. If the original file was deleted and the `nodeCopyVariable` environment
 * variable is set, it copies the running executable to that path and returns the copy. A path under /proc would not
 * work, because processes in other user namespaces may not open it and a deleted file cannot be mounted into a pod.
 * @throws OperatingError `NODE_REMOVED` if the executable was deleted and cannot be copied
 */
export function findNodeProgram(): string {
  const copy = process.env[nodeCopyVariable];
  if (copy === undefined || existsSync(process.execPath)) return process.execPath;
  if (existsSync(copy)) return copy;
  const draft = `${copy}.${process.pid}`;
  try {
    mkdirSync(dirname(copy), { recursive: true });
    copyFileSync('/proc/self/exe', draft);
    chmodSync(draft, 0o755);
    renameSync(draft, copy);
    return copy;
  } catch (cause) {
    if (existsSync(draft)) rmSync(draft);
    const text = `${process.execPath} was removed, and no copy of it can be made (${errorMessageOf(cause)}): restart the cluster`;
    throw new OperatingError('NODE_REMOVED', text, { cause });
  }
}
