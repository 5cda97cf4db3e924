/**
 * A machine runs from a copy of the last config that passed its checks, with copies of the files that it names. So a mistake in
 * `/etc/flotilla` stops neither a process that restarts nor a machine that reboots.
 */
import { createHash } from 'node:crypto';
import { existsSync, readFileSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { OperatingError } from '@flotilla/base';
import { checkDocument, pathText } from '@flotilla/base/schema';
import { type StateDirectory, makeDirectory, replaceFile } from '@flotilla/cluster';
import { type MachineConfig, defaultMachineConfig, machineConfigSchema } from './machine-config.ts';

export interface CheckedFlag {
  /** With an absolute path, if it has one. */
  readonly text: string;
  /** The file that the flag names, if the API server reads it. */
  readonly file?: { readonly flag: string; readonly content: string };
}

export interface CheckedConfig {
  /** The file's own keys. The defaults are not kept, so that an upgrade can change them. */
  readonly fields: Readonly<Record<string, unknown>>;
  readonly config: MachineConfig;
  /** The `apiServerFlags`; none on a worker. */
  readonly flags: readonly CheckedFlag[];
  /** A sentence for each key that has no effect on this machine. */
  readonly warnings: readonly string[];
}

const fieldsFileName = 'config.json';

/**
 * Makes a config the one that the machine starts with. It needs no disk space if nothing has changed.
 * @param checked undefined if the machine has no config file
 * @returns whether the config has changed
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

/** Call it only while no API server runs, which might restart with the copies of an earlier config. */
export function removeUnusedCopies(state: StateDirectory): void {
  const fields = readFields(state) ?? '';
  const names = existsSync(state.acceptedConfig) ? readdirSync(state.acceptedConfig) : [];
  for (const name of names.filter((one) => one !== fieldsFileName && !fields.includes(one)))
    rmSync(join(state.acceptedConfig, name));
}

/** Returns the defaults if the machine has never had a valid config. @throws OperatingError `STATE_BROKEN` */
export function readAcceptedConfig(state: StateDirectory): MachineConfig {
  const fields = readFields(state);
  if (fields === undefined) return defaultMachineConfig();
  const { value, problems } = checkDocument(machineConfigSchema, JSON.parse(fields));
  const [problem] = problems;
  if (!problem) return value;
  const text = `the config in ${state.acceptedConfig} is not one of this version (${pathText(problem.path)} ${problem.message}): correct what \`flotilla check-config\` reports, and restart`;
  throw new OperatingError('STATE_BROKEN', text);
}

function readFields({ acceptedConfig }: StateDirectory): string | undefined {
  const file = join(acceptedConfig, fieldsFileName);
  return existsSync(file) ? readFileSync(file, 'utf8') : undefined;
}
