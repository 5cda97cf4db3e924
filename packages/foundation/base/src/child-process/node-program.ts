/** Finds the Node.js with which this process starts others, also after its installation was removed, as `nvm uninstall` does. */
import { chmodSync, copyFileSync, existsSync, mkdirSync, renameSync, rmSync } from 'node:fs';
import { dirname } from 'node:path';
import { OperatingError, errorMessageOf } from '../errors.ts';

/** The environment variable with the path that a copy of Node.js gets. The processes of one cluster share that copy. */
export const nodeCopyVariable = 'FLOTILLA_NODE_COPY';

/**
 * Returns the path of Node.js. If that file is gone and `nodeCopyVariable` is set, the running program is copied there first. A path
 * below /proc would not do: other user namespaces may not open it, and a deleted file can't be mounted into a pod.
 * @throws OperatingError `NODE_REMOVED`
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
