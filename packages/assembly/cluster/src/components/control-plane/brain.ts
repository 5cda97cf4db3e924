/**
 * Defines the `flotilla brain` daemon, which runs one store member. It is configured like etcd: by flags, `ETCD_`
 * environment variables or a config file.
 */
import { type LogLevel, type OptionTable, parseOptions } from '@flotilla/base';
import { type BrainOptionValues, brainOptionTable, brainSettings, startBrain } from '@flotilla/brain';
import { type Daemon, parseLogLevel } from '../../manager/component.ts';
import { tuneForStore } from '../v8-flags.ts';

const table = {
  'config-file': {
    kind: 'string',
    placeholder: 'PATH',
    help: "Configuration file in etcd's YAML format; if set, all other flags and the environment are ignored",
  },
  ...brainOptionTable,
} as const satisfies OptionTable;

export const brain: Daemon<typeof table> = {
  flags: table,
  envPrefix: 'ETCD_',
  async start({ 'config-file': file, ...flags }, { logger }) {
    const values = file === undefined || file === '' ? flags : await readConfigFile(file);
    return await startBrain({ settings: brainSettings(values), logger: logger(levelOf(values['log-level'])) });
  },
  tuneProcess: tuneForStore,
};

async function readConfigFile(file: string): Promise<BrainOptionValues> {
  const { flagsOfConfigFile } = await import('./brain-config-file.ts');
  return parseOptions(brainOptionTable, { argv: flagsOfConfigFile(file, brainOptionTable), env: {} });
}

/**
 * Converts an etcd log level to a Flotilla log level. `panic` and `fatal` become `silent`: at these levels etcd logs
 * only why it exits, and a store member always prints that.
 */
function levelOf(name: string): LogLevel {
  return name === 'panic' || name === 'fatal' ? 'silent' : parseLogLevel(name);
}
