/**
 * Stores the accepted config: a copy of the last machine config that passed validation, with copies of the files that
 * it refers to. The machine runs from this copy, so a mistake in `/etc/flotilla` cannot break a process restart or a
 * reboot.
 */
import { createHash } from 'node:crypto';
import { existsSync, readFileSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { OperatingError } from '@flotilla/base';
import { checkDocument, pathText } from '@flotilla/base/schema';
import { type StateDirectory, makeDirectory } from '@flotilla/cluster';
import { replaceFile } from '@flotilla/base/atomic-file';
import { type MachineConfig, defaultMachineConfig, machineConfigSchema } from './machine-config.ts';

export interface CheckedFlag {
  /** The flag as `--name=value`. If the value is a path, it has been made absolute. */
  readonly text: string;
  /** The flag's name and the content of the file that it refers to, if the API server reads that file. */
  readonly file?: { readonly flag: string; readonly content: string };
}

export interface CheckedConfig {
  /** The fields that the config file itself sets. Defaults are not included, so that an upgrade can change them. */
  readonly fields: Readonly<Record<string, unknown>>;
  readonly config: MachineConfig;
  /** The validated `apiServerFlags`. Empty on a worker. */
  readonly flags: readonly CheckedFlag[];
  /** A warning for each config key that has no effect on this machine. */
  readonly warnings: readonly string[];
}

const fieldsFileName = 'config.json';

/**
 * Saves a validated config as the one that the machine starts with. Needs no free disk space if nothing has changed.
 * @param checked undefined if the machine has no config file
 * @returns true if the config has changed
 */
export function acceptConfig(state: StateDirectory, checked: CheckedConfig | undefined): boolean {
  const directory = state.acceptedConfig;
  const before = readFields(state);
  if (!checked) {
    rmSync(join(directory, fieldsFileName), { force: true });
    return before !== undefined;
  }
  makeDirectory(directory);
  const apiServerFlags = checked.flags.map(({ text, file }) => {
    if (!file) return text;
    const copy = join(directory, createHash('sha256').update(file.content).digest('hex'));
    replaceFile(copy, file.content, { flush: true });
    return `${file.flag}=${copy}`;
  });
  const fields = JSON.stringify({ ...checked.fields, apiServerFlags });
  replaceFile(join(directory, fieldsFileName), fields, { flush: true });
  return fields !== before;
}

/**
 * Removes the file copies that the accepted config no longer refers to. Call it only while no API server is running,
 * because an API server might restart with the files of an earlier config.
 */
export function removeUnusedCopies(state: StateDirectory): void {
  const fields = readFields(state) ?? '';
  const names = existsSync(state.acceptedConfig) ? readdirSync(state.acceptedConfig) : [];
  for (const name of names.filter((one) => one !== fieldsFileName && !fields.includes(one)))
    rmSync(join(state.acceptedConfig, name));
}

/**
 * Returns the last config that passed validation, or the defaults if the machine has never had a valid config.
 * @throws OperatingError `STATE_BROKEN` if the saved config is invalid for this version
 */
export function readAcceptedConfig(state: StateDirectory): MachineConfig {
  const fields = readFields(state);
  if (fields === undefined) return defaultMachineConfig();
  const { value, problems } = checkDocument(machineConfigSchema, JSON.parse(fields));
  const [problem] = problems;
  if (!problem) return value;
  const text = `the config in ${state.acceptedConfig} is not valid for this version of Flotilla (${pathText(problem.path)} ${problem.message}): correct what \`flotilla check-config\` reports, and restart`;
  throw new OperatingError('STATE_BROKEN', text);
}

function readFields({ acceptedConfig }: StateDirectory): string | undefined {
  const file = join(acceptedConfig, fieldsFileName);
  return existsSync(file) ? readFileSync(file, 'utf8') : undefined;
}
