/**
 * Defines the `flotilla brain` daemon, which runs one store member. It is configured like etcd: by flags, `ETCD_`
 * environment variables or a config file.
 */
import { isDeepStrictEqual } from 'node:util';
import { type Logger, type OptionTable, endAfter, endAll, environmentName, parseOptions } from '@flotilla/base';
import { type BrainOptionValues, brainOptionTable, brainSettings, serverVersion, startBrain } from '@flotilla/brain';
import type { ComponentContext, Daemon } from '../../manager/component.ts';
import { tuneForStore } from '../v8-flags.ts';
import { openLogOutputs } from './brain-log-outputs.ts';

const envPrefix = 'ETCD_';

const table = {
  'config-file': {
    kind: 'string',
    placeholder: 'PATH',
    help: "Configuration file in etcd's YAML format; if set, it replaces all other flags and variables except --allow-plaintext",
  },
  ...brainOptionTable,
} as const satisfies OptionTable;

export const brain: Daemon<typeof table> = {
  flags: table,
  envPrefix,
  // Scripts parse the first line, which has etcd's format.
  version: `etcd Version: ${serverVersion}\nThis is Flotilla's store, which implements the API of that version.`,
  async start({ 'config-file': file = '', ...flags }, context) {
    const values = file === '' ? flags : await readConfigFile(file, flags);
    const settings = brainSettings(values);
    const { logger, close: closeLog } = openLogOutputs(values, context.logger);
    warnAboutUnknownVariables(context.env, logger);
    if (file !== '') warnAboutReplacedFlags({ flags, values }, logger);
    const member = await startBrain({ settings, logger }).catch((error: unknown) => endAfter(error, [closeLog]));
    return { ...member, close: () => endAll([() => member.close(), closeLog]) };
  },
  tuneProcess: tuneForStore,
};

async function readConfigFile(file: string, flags: BrainOptionValues): Promise<BrainOptionValues> {
  const { flagsOfConfigFile } = await import('./brain-config-file.ts');
  const values = parseOptions(brainOptionTable, { argv: flagsOfConfigFile(file, brainOptionTable), env: {} });
  // This flag is not etcd's, and counts beside the file so that a file that was written for etcd needs no change.
  return { ...values, 'allow-plaintext': values['allow-plaintext'] || flags['allow-plaintext'] };
}

/** Logs only the names, because charts pass passwords in such variables. */
function warnAboutUnknownVariables(env: ComponentContext['env'], logger: Logger): void {
  const known = new Set(Object.keys(table).map((name) => environmentName(envPrefix, name)));
  const variables = Object.keys(env).filter((name) => name.startsWith(envPrefix) && !known.has(name));
  if (variables.length > 0) logger.warn('ignoring unrecognized environment variables', { variables });
}

function warnAboutReplacedFlags(
  { flags, values }: Readonly<Record<'flags' | 'values', Readonly<Record<string, unknown>>>>,
  logger: Logger,
): void {
  const options: OptionTable = brainOptionTable;
  const replaced = Object.keys(flags).filter((name) =>
    [options[name]?.default, values[name]].every((value) => !isDeepStrictEqual(value, flags[name])),
  );
  if (replaced.length > 0) logger.warn('--config-file replaces these flags and their variables', { flags: replaced });
}
