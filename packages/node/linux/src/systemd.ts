/** Detects systemd, runs `systemctl`, and quotes strings for unit files. */
import { existsSync } from 'node:fs';
import { OperatingError } from '@flotilla/base';
import { runProgram } from '@flotilla/base/child-process';
import { toolEnvironment } from './tools.ts';

/** Returns true if the machine was booted with systemd. This is the same check as sd_booted(3). */
export const hasSystemd = (): boolean => existsSync('/run/systemd/system');

/**
 * Runs `systemctl` and returns its output.
 * @throws OperatingError `SYSTEMD_FAILED` if `systemctl` fails
 */
export async function systemctl(...args: readonly string[]): Promise<string> {
  const { code, stdout, stderr } = await runProgram(['systemctl', ...args], { env: toolEnvironment() });
  if (code !== 0) throw new OperatingError('SYSTEMD_FAILED', `systemctl ${args.join(' ')} failed: ${stderr.trim()}`);
  return stdout.trim();
}

/** Quotes a string for a unit file according to systemd.syntax(7), and escapes `%` specifiers. */
export const unitString = (text: string): string => JSON.stringify(text).replaceAll('%', '%%');
/**
 * Quotes an argument of `ExecStart`. Unlike `unitString` it also escapes `$`, because systemd expands variables there.
 */
export const unitArgument = (text: string): string => unitString(text).replaceAll('$', '$$$$');
