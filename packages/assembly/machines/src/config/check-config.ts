/**
 * Reads `/etc/flotilla/config.yaml` and all files that it refers to, and reports every problem with its line number.
 * This module loads the API server's code, so the long-running supervisor runs it in a child process.
 */
import { lstatSync } from 'node:fs';
import { OperatingError, errorMessageOf, isRecord } from '@flotilla/base';
import { type Path, type Problem, checkDocument } from '@flotilla/base/schema';
import type { MachineRecord } from '@flotilla/cluster';
import { parseConfigDocument } from '@flotilla/cluster/config';
import type { CheckedConfig } from './accepted-config.ts';
import { checkApiServerFlags, readRegularFile } from './api-server-flags.ts';
import { machineConfigFile, machineConfigSchema, serverKeys, validateMachineConfig } from './machine-config.ts';

export { acceptConfig } from './accepted-config.ts';
export { machineConfigFile } from './machine-config.ts';

/**
 * Reads and validates the machine's config file, without changing anything on the machine.
 * @returns the validated config, or undefined if the machine has no config file
 * @throws OperatingError `CONFIG_UNREADABLE` if the file cannot be read, or `CONFIG_INVALID` if it has problems
 */
export async function checkMachineConfig(
  { role, isBehindNat }: Pick<MachineRecord, 'role' | 'isBehindNat'>,
  file = machineConfigFile,
): Promise<CheckedConfig | undefined> {
  const source = readSource(file);
  if (source === undefined) return undefined;
  const document = parseConfigDocument(source, file);
  const { value: config, problems: ofFields } = checkDocument(machineConfigSchema, document.value);
  const problems: Problem[] = [...ofFields];
  const report = (path: Path, message: string): void => void problems.push({ path, message });
  document.refuse(problems);
  validateMachineConfig(config, report);
  if (isBehindNat === true && config.trustedNetwork)
    report(['trustedNetwork'], 'must be false, because a worker behind NAT needs the WireGuard tunnel');
  // The flags are not checked on a worker, which may have a copy of the servers' config without the files that it
  // refers to.
  const flags = role === 'server' ? await checkApiServerFlags(config.apiServerFlags, report) : [];
  document.refuse(problems);
  const unused = role === 'worker' ? serverKeys.filter((path) => valueAt(document.value, path) !== undefined) : [];
  const warnings = document.describe(unused.map((path) => ({ path, message: 'has no effect on a worker' })));
  return { fields: isRecord(document.value) ? document.value : {}, config, flags, warnings };
}

/**
 * Returns the text of the config file, or undefined if the file does not exist. A dangling symlink is an error, not a
 * missing config.
 */
function readSource(file: string): string | undefined {
  try {
    return lstatSync(file, { throwIfNoEntry: false }) && readRegularFile(file);
  } catch (cause) {
    throw new OperatingError('CONFIG_UNREADABLE', `cannot read the config ${file}: ${errorMessageOf(cause)}`, {
      cause,
    });
  }
}

function valueAt(document: unknown, path: Path): unknown {
  return path.reduce<unknown>((value, key) => (isRecord(value) ? value[key] : undefined), document) ?? undefined;
}
