/** Calls to the machine's systemd. */
import { existsSync } from 'node:fs';
import { OperatingError } from '@flotilla/base';
import { runProgram } from '@flotilla/base/child-process';
import { toolEnvironment } from './tools.ts';

/** The check of sd_booted(3). */
export const hasSystemd = (): boolean => existsSync('/run/systemd/system');

/** Returns the output. @throws OperatingError `SYSTEMD_FAILED` */
export async function systemctl(...args: readonly string[]): Promise<string> {
  const { code, stdout, stderr } = await runProgram(['systemctl', ...args], { env: toolEnvironment() });
  if (code !== 0) throw new OperatingError('SYSTEMD_FAILED', `systemctl ${args.join(' ')} failed: ${stderr.trim()}`);
  return stdout.trim();
}

/** Quotes as systemd.syntax(7) says, and escapes specifiers. */
export const unitString = (text: string): string => JSON.stringify(text).replaceAll('%', '%%');
/** For an argument of `ExecStart`, in which variables would be expanded. */
export const unitArgument = (text: string): string => unitString(text).replaceAll('$', '$$$$');
