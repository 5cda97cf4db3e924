/**
 * Validates the `apiServerFlags` of a machine's config with the API server's own option parser, without starting an API
 * server.
 */
import { closeSync, existsSync, mkdtempSync, openSync, rmdirSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { apiServerOptionTable, apiServerOptions } from '@flotilla/apiserver';
import { errorMessageOf, parseOptions } from '@flotilla/base';
import type { Report } from '@flotilla/base/schema';
import { readTextFile } from '@flotilla/base/text-file';
import type { CheckedFlag } from './accepted-config.ts';
import { resolveConfigPath } from './machine-config.ts';

/**
 * Matches the API server flags that a machine's config may set. Other flags are not allowed because they set ports,
 * certificates and the store, on which the cluster's machines depend.
 */
const allowedFlag = /^--(oidc-|audit-|authentication-config=|processes=)/;
const inputFileFlags = ['--oidc-ca-file', '--audit-policy-file', '--authentication-config'];
const logFlag = '--audit-log-path';
const key = ['apiServerFlags'];

/**
 * Validates the API server flags, and passes each problem to `report`. The returned flags are only usable if no problem
 * was reported.
 */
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

/**
 * Validates one API server flag, makes its path absolute, and reads the input file that it refers to.
 * @throws Error if the flag is invalid. The message is worded to follow the flag's config path, as in
 *   "apiServerFlags[0] must be …".
 */
function checkFlag(text: string): CheckedFlag {
  const [, flag = '', value = ''] = /^([^=]*)=?(.*)$/s.exec(text) ?? [];
  if (!allowedFlag.test(text)) {
    throw new Error(
      `must be one of --oidc-*, --audit-*, --authentication-config=FILE and --processes=N, not ${flag}: Flotilla sets a machine's other flags`,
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

/**
 * Reads a file, and throws if it is not a regular file. Reading a FIFO or a device could block forever, and keep the
 * machine from starting.
 */
export function readRegularFile(path: string): string {
  if (!statSync(path).isFile()) throw new Error(`${path} is not a regular file`);
  return readTextFile(path);
}

/**
 * Throws if the audit log could not be written. It leaves no files behind, because the API server creates the log and
 * its directories itself.
 */
function checkWritable(log: string): void {
  if (existsSync(log)) {
    if (!statSync(log).isFile()) throw new Error(`${log} is not a regular file`);
    return closeSync(openSync(log, 'a'));
  }
  let directory = dirname(log);
  while (!existsSync(directory)) directory = dirname(directory);
  rmdirSync(mkdtempSync(join(directory, '.flotilla-')));
}

/**
 * Checks the API server flags as a whole, and returns a message for each combination that is unsupported in a cluster
 * set up with `flotilla init`.
 * @throws OperatingError `INVALID_OPTIONS` if the API server rejects the flags, with one problem per line
 */
async function combinationProblems(flags: readonly string[]): Promise<readonly string[]> {
  // Placeholder TLS files are passed because a machine that is being set up has no certificates yet.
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
