/** Checks the `apiServerFlags` of a machine's config with the API server's own code, without starting one. */
import { closeSync, existsSync, mkdtempSync, openSync, readFileSync, rmdirSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { apiServerOptionTable, apiServerOptions } from '@flotilla/cluster/apiserver';
import { errorMessageOf, parseOptions } from '@flotilla/base';
import type { Report } from '@flotilla/base/schema';
import type { CheckedFlag } from './accepted-config.ts';
import { resolveConfigPath } from './machine-config.ts';

/** The other flags set ports, certificates and the store, on which the machines of a cluster depend. */
const allowedFlag = /^--(oidc-|audit-|authentication-config=)/;
const inputFileFlags = ['--oidc-ca-file', '--audit-policy-file', '--authentication-config'];
const logFlag = '--audit-log-path';
const key = ['apiServerFlags'];

/** The result is only of use if nothing was reported. */
export async function checkApiServerFlags(flags: readonly string[], report: Report): Promise<readonly CheckedFlag[]> {
  const checked = flags.flatMap((text, i) => {
    try {
      return checkFlag(text);
    } catch (error) {
      report([...key, i], errorMessageOf(error));
      return [];
    }
  });
  if (checked.length < flags.length) return [];
  const problems = await combinationProblems(checked.map(({ text }) => text)).catch((error: unknown) =>
    errorMessageOf(error).split('\n'),
  );
  for (const problem of problems) report(key, `can't be used: ${problem}`);
  return checked;
}

/** @throws Error whose message follows the flag's place in the config */
function checkFlag(text: string): CheckedFlag {
  const [, flag = '', value = ''] = /^([^=]*)=?(.*)$/s.exec(text) ?? [];
  if (!allowedFlag.test(text)) {
    throw new Error(
      `must be one of --oidc-*, --audit-* and --authentication-config=FILE, not ${flag}: Flotilla sets a machine's other flags`,
    );
  }
  try {
    parseOptions(apiServerOptionTable, { argv: [text], env: {} });
    const path = resolveConfigPath(value);
    if (flag === logFlag && value !== '-') {
      checkWritable(path);
      return { text: `${flag}=${path}` };
    }
    if (!inputFileFlags.includes(flag)) return { text };
    return { text: `${flag}=${path}`, file: { flag, content: readRegularFile(path) } };
  } catch (cause) {
    throw new Error(`can't be used: ${errorMessageOf(cause)}`, { cause });
  }
}

/** Reading a FIFO or a device might never end, and the machine would not start. */
export function readRegularFile(path: string): string {
  if (!statSync(path).isFile()) throw new Error(`${path} is not a regular file`);
  return readFileSync(path, 'utf8');
}

/** Leaves nothing behind. The API server creates the log and its directories. */
function checkWritable(log: string): void {
  if (existsSync(log)) {
    if (!statSync(log).isFile()) throw new Error(`${log} is not a regular file`);
    return closeSync(openSync(log, 'a'));
  }
  let directory = dirname(log);
  while (!existsSync(directory)) directory = dirname(directory);
  rmdirSync(mkdtempSync(join(directory, '.flotilla-')));
}

/** @throws OperatingError `INVALID_OPTIONS`, with a problem on each line */
async function combinationProblems(flags: readonly string[]): Promise<readonly string[]> {
  // A machine that is being set up has no certificates yet.
  const argv = [...flags, '--tls-cert-file=/dev/null', '--tls-private-key-file=/dev/null'];
  const options = await apiServerOptions(parseOptions(apiServerOptionTable, { argv, env: {} }));
  const hasLogFlag = flags.some((flag) => flag.startsWith('--audit-log-'));
  const limitsAnonymous = options.anonymousAuth === false || options.anonymousPaths !== undefined;
  return [
    ...(hasLogFlag && !options.audit ? ['nothing is audited without --audit-policy-file'] : []),
    ...(limitsAnonymous
      ? ['--authentication-config must not limit anonymous requests, which `join` and the health probes send']
      : []),
  ];
}
