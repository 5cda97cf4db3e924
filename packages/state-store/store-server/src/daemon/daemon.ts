/**
 * Defines the `flotilla store` daemon, which runs one store member. It is configured like etcd: by flags, `ETCD_`
 * environment variables or a config file.
 */
import { resolve } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import {
  type Logger,
  OperatingError,
  type OptionTable,
  endAfter,
  endAll,
  environmentName,
  parseOptions,
  systemClock,
} from '@flotilla/base';
import { type StoreOptionValues, storeOptionTable, protectiveFlags } from '../config/option-table.ts';
import { storeSettings } from '../config/options.ts';
import { serverVersion } from '../cluster/version.ts';
import { startStore } from '../store.ts';
import { type Daemon, type DaemonContext, pauseOptimizerIfStarved, tuneForStore } from '@flotilla/base/daemon';
import { openLogOutputs } from './log-outputs.ts';
import { listenForPartitions, partitionRequest } from './partition.ts';

const envPrefix = 'ETCD_';

const table = {
  'config-file': {
    kind: 'string',
    placeholder: 'PATH',
    help: "Configuration file in etcd's YAML format; if set, it replaces all other flags and variables except --allow-plaintext, and must agree with those that restrict access or place data",
  },
  ...storeOptionTable,
  'partition-on-signal': {
    kind: 'boolean',
    default: false,
    help: `For fault tests: drop all peer traffic for ${partitionRequest.durationMs / 1000} s after each ${partitionRequest.signal}`,
  },
} as const satisfies OptionTable;

export const store: Daemon<typeof table> = {
  flags: table,
  envPrefix,
  // Scripts parse the first line, which has etcd's format.
  version: `etcd Version: ${serverVersion}\nThis is Flotilla's store, which implements the API of that version.`,
  async start({ 'config-file': file = '', 'partition-on-signal': allowsPartitions, ...flags }, context) {
    const values = file === '' ? flags : await readConfigFile(file, flags);
    const replaced = findReplacedFlags({ flags, values });
    rejectOverrides(file, replaced, values);
    const settings = storeSettings(values);
    const { logger, close: closeLog } = openLogOutputs(values, context.logger);
    warnAboutUnknownVariables(context.env, logger);
    if (replaced.length > 0) logger.warn('--config-file replaces these flags and their variables', { flags: replaced });
    const partitions = allowsPartitions ? listenForPartitions(systemClock, logger) : undefined;
    const cleanup = [() => partitions?.close(), closeLog];
    const options = { settings, logger, isCutOff: partitions?.isCutOff, onStarved: pauseOptimizerIfStarved };
    const member = await startStore(options).catch((error: unknown) => endAfter(error, cleanup));
    return { ...member, close: () => endAll([() => member.close(), ...cleanup]) };
  },
  tuneProcess: tuneForStore,
};

async function readConfigFile(file: string, flags: StoreOptionValues): Promise<StoreOptionValues> {
  const { flagsOfConfigFile } = await import('./config-file.ts');
  const values = parseOptions(storeOptionTable, { argv: flagsOfConfigFile(file, storeOptionTable), env: {} });
  // This flag is not etcd's, and counts beside the file so that a file that was written for etcd needs no change.
  return { ...values, 'allow-plaintext': values['allow-plaintext'] || flags['allow-plaintext'] };
}

/** Logs only the names, because charts pass passwords in such variables. */
function warnAboutUnknownVariables(env: DaemonContext['env'], logger: Logger): void {
  const known = new Set(Object.keys(table).map((name) => environmentName(envPrefix, name)));
  const variables = Object.keys(env).filter((name) => name.startsWith(envPrefix) && !known.has(name));
  if (variables.length > 0) logger.warn('ignoring unrecognized environment variables', { variables });
}

type Values = Readonly<Record<string, unknown>>;

/** Returns the names of the given flags that have another value in `values`. */
function findReplacedFlags({ flags, values }: Readonly<Record<'flags' | 'values', Values>>): readonly string[] {
  const options: OptionTable = storeOptionTable;
  return Object.entries(options).flatMap(([name, option]) => {
    const normalize = (value: unknown): unknown => {
      if (Array.isArray(value)) return new Set(value);
      return option.placeholder === 'PATH' && typeof value === 'string' && value !== '' ? resolve(value) : value;
    };
    // Comparing by reference also notices a list that spells out its default, such as a URL on localhost.
    const isGiven = flags[name] !== option.default && flags[name] !== '';
    return isGiven && !isDeepStrictEqual(normalize(flags[name]), normalize(values[name])) ? [name] : [];
  });
}

/** @throws OperatingError `INVALID_OPTIONS` if the file replaces a flag that restricts access or places data. */
function rejectOverrides(file: string, replaced: readonly string[], values: Values): void {
  // The default data directory is named after the member.
  const namePlacesData = (values['data-dir'] ?? '') === '' && !replaced.includes('data-dir');
  const problems = replaced
    .filter((name) => protectiveFlags.has(name) || (name === 'name' && namePlacesData))
    .map(
      (name) =>
        `${file} would override --${name} (${environmentName(envPrefix, name)}) with ` +
        `${values[name] === undefined ? 'its default' : JSON.stringify(values[name])}. To use that value, as etcd ` +
        'does, remove the flag or set the variable to an empty string. Otherwise, put your value into the file',
    );
  if (problems.length > 0) throw new OperatingError('INVALID_OPTIONS', problems.join('\n'));
}
