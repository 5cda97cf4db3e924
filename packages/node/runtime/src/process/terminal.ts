/** Runs programs on a pseudo-terminal by using the host's `script` command, because Node.js cannot allocate one. */
import { readlinkSync } from 'node:fs';
import { type Clock, poll, shellQuote } from '@flotilla/base';
import { spawn } from '@flotilla/base/child-process';
import type { TerminalSize } from '@flotilla/cri';
import { listDescendants, toolEnvironment } from '@flotilla/linux';

/** Returns the command that runs a program on a terminal. The command exits with the program's exit code. */
export function onTerminal(argv: readonly string[]): readonly string[] {
  if (process.platform !== 'linux') return ['script', '-q', '/dev/null', ...argv];
  const command = `exec ${argv.map(shellQuote).join(' ')}`;
  return ['script', '--quiet', '--flush', '--return', '--echo', 'always', '--command', command, '/dev/null'];
}

/** The default TERM, as in other container runtimes. */
export const terminalType = 'xterm';

const lookMs = 20;
/**
 * Maximum time that a resize waits for the terminal to exist. Normally the terminal appears either immediately or
 * never.
 */
const timeoutMs = 5_000;

/**
 * Sets the window size of the terminal that a descendant of process `pid` uses, waiting for the terminal to exist if
 * necessary. The kernel then sends SIGWINCH.
 */
export async function resizeTerminal(
  pid: number,
  { width, height }: TerminalSize,
  { clock, signal }: { readonly clock: Clock; readonly signal: AbortSignal },
): Promise<void> {
  const findTerminal = (): string | undefined =>
    listDescendants(pid)
      .map((child) => `/proc/${child}/fd/0`)
      .find(isTerminal);
  const terminal = await poll(findTerminal, { clock, signal, interval: lookMs, timeoutMs }).catch((error: unknown) => {
    if (!signal.aborted) throw error;
    return undefined;
  });
  if (terminal === undefined) return;
  const size = ['rows', String(height), 'cols', String(width)];
  const child = spawn('stty', ['-F', terminal, ...size], { env: toolEnvironment(), stdio: 'ignore' });
  // Errors are ignored, because a terminal that has just closed does not need to be resized.
  child.on('error', () => undefined);
}

function isTerminal(path: string): boolean {
  try {
    return /^\/dev\/pts\/\d+$/.test(readlinkSync(path));
  } catch {
    // The link cannot be read because the process has exited.
    return false;
  }
}
