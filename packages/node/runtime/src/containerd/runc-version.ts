/**
 * Warns about vulnerable versions of runc. Under containerd, runc creates a container's mount points and masked paths,
 * and old versions let another container of the pod redirect those mounts. Also detects what runc supports.
 */
import { release } from 'node:os';
import { runProgram } from '@flotilla/base/child-process';
import { isInstalled, toolEnvironment } from '@flotilla/linux';

/**
 * Maps a minor version of runc 1.x to its first patch release that fixes CVE-2024-45310 and CVE-2025-31133. All
 * releases from 1.4 on have the fixes.
 */
const firstFixedPatch = new Map([
  [2, 8],
  [3, 3],
]);

/**
 * Returns a warning if the output of `runc --version` shows a version that lets a hostile pod reach the host's files.
 * Returns undefined otherwise.
 */
export function runcVersionWarning(output: string): string | undefined {
  const [, version, minor, patch] = /^runc version (1\.(\d+)\.(\d+)\S*)/.exec(output) ?? [];
  if (version === undefined || Number(minor) > 3) return undefined;
  if (Number(patch) >= (firstFixedPatch.get(Number(minor)) ?? Infinity)) return undefined;
  return (
    `runc ${version} lets a hostile pod reach this machine's files (CVE-2024-45310, CVE-2025-31133), unless your distribution has ` +
    'patched it: before you run pods that you do not trust, install runc 1.2.8, 1.3.3 or later'
  );
}

/**
 * Returns a warning if the installed runc is too old. If containerd is configured to use another OCI runtime, that
 * runtime is not checked.
 */
export async function checkRunc(): Promise<string | undefined> {
  if (!isInstalled('runc')) return undefined;
  return runcVersionWarning((await runProgram(['runc', '--version'], { env: toolEnvironment() })).stdout);
}

/** Returns true if runc can make submounts read-only. Before 1.1 it ignores the option, and it needs Linux 5.12. */
export async function runcHasRecursiveReadOnly(): Promise<boolean> {
  const [major = 0, minor = 0] = release().split('.').map(Number);
  if (!isInstalled('runc') || major * 100 + minor < 512) return false;
  return (await runProgram(['runc', 'features'], { env: toolEnvironment() })).stdout.includes('"rro"');
}
