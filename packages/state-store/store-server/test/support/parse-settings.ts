/** A test helper that parses a member's settings as the `flotilla brain` command does. */
import { parseOptions } from '@flotilla/base';
import { type BrainSettings, brainOptionTable, brainSettings } from '@flotilla/store-server';

/** Parses a member's settings from a command line and an environment. @throws OperatingError `INVALID_OPTIONS` */
export function parseBrainSettings(input: {
  readonly argv: readonly string[];
  readonly env: Readonly<Record<string, string | undefined>>;
}): BrainSettings {
  return brainSettings(parseOptions(brainOptionTable, { ...input, envPrefix: 'ETCD_' }));
}
