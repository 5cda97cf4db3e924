/**
 * Reads `/etc/flotilla/config.yaml` and all the files that it names, and reports every problem with its line. This loads the API
 * server's code, so the supervisor, which runs for months, leaves it to a child process.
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
 * Changes nothing.
 * @returns undefined if the machine has no config file
 * @throws OperatingError `CONFIG_UNREADABLE` or `CONFIG_INVALID`
 */
export async function checkMachineConfig(
  role: MachineRecord['role'],
  file = machineConfigFile,
): Promise<CheckedConfig | undefined> {
  const source = readSource(file);
  if (source === undefined) return undefined;
  const document = parseConfigDocument(source, file);
  const { value: config, problems: ofFields } = checkDocument(machineConfigSchema, document.value);
  const problems: Problem[] = [...ofFields];
  const report = (path: Path, message: string): void => void problems.push({ path, message });
  const refuseProblems = (): void => {
    if (problems.length > 0) throw new OperatingError('CONFIG_INVALID', document.describe(problems).join('\n'));
  };
  refuseProblems();
  validateMachineConfig(config, report);
  // A worker may have a copy of the servers' config without the files that it names.
  const flags = role === 'server' ? await checkApiServerFlags(config.apiServerFlags, report) : [];
  refuseProblems();
  const unused = role === 'worker' ? serverKeys.filter((path) => valueAt(document.value, path) !== undefined) : [];
  const warnings = document.describe(unused.map((path) => ({ path, message: 'has no effect on a worker' })));
  return { fields: isRecord(document.value) ? document.value : {}, config, flags, warnings };
}

/** A link that leads nowhere is a broken config, and not a missing one. */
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
