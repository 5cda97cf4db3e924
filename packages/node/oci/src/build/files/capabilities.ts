/** Reads the file capabilities of the programs in a build context. Node has no call for that, so Perl makes it. */
import { closeSync, constants, openSync, readSync } from 'node:fs';
import { runProgramSync } from '@flotilla/base/child-process';
import { perlProgram, toolEnvironment } from '@flotilla/linux';
import { instructionError } from '../dockerfile/words.ts';
import type { FileNode } from './tree.ts';

const lgetxattr = { x64: 192, arm64: 9 }[process.arch as string];
/** Version 3 of the attribute adds the ID of a user namespace's root to version 2. That ID means nothing in an image. */
const layout = { versionOffset: 3, version2Bytes: 20 };

/**
 * Returns the PAX records with the capabilities of each of these executable files. Without Perl, none has any.
 * @throws OperatingError `INSTRUCTION_FAILED` if Perl fails
 */
export function readCapabilityRecords(paths: readonly Buffer[]): readonly FileNode['records'][] {
  // Capabilities have no effect on scripts, so most directories need no process.
  if (process.platform !== 'linux' || lgetxattr === undefined || !paths.some(isElfFile)) return [];
  const { code, stdout, stderr } = runProgramSync(['perl', '-e', perlProgram('file-capabilities'), `${lgetxattr}`], {
    input: Buffer.concat(paths.flatMap((path) => [path, Buffer.alloc(1)])),
    env: toolEnvironment(),
  });
  if (code === null && stderr.includes('ENOENT')) return [];
  if (code !== 0) throw instructionError(`failed to read file capabilities: ${stderr}`);
  return stdout.split('\n').map((hex) => {
    if (hex === '') return undefined;
    const value = Buffer.from(hex, 'hex').subarray(0, layout.version2Bytes);
    if (value[layout.versionOffset] === 3) value[layout.versionOffset] = 2;
    return [['SCHILY.xattr.security.capability', value.toString('latin1')]];
  });
}

function isElfFile(path: Buffer): boolean {
  const magic = Buffer.alloc(4);
  let file: number | undefined;
  try {
    file = openSync(path, constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK);
    readSync(file, magic);
    return magic.toString('latin1') === '\x7fELF';
  } catch {
    // An unreadable file fails the build only if an instruction needs it.
    return false;
  } finally {
    if (file !== undefined) closeSync(file);
  }
}
