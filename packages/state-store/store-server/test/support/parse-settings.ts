/** A test helper that parses a member's settings as the `flotilla store` command does. */
import { parseOptions } from '@flotilla/base';
import { type StoreSettings, storeOptionTable, storeSettings } from '@flotilla/store-server';

/** Parses a member's settings from a command line and an environment. @throws OperatingError `INVALID_OPTIONS` */
export function parseStoreSettings(input: {
  readonly argv: readonly string[];
  readonly env: Readonly<Record<string, string | undefined>>;
}): StoreSettings {
  return storeSettings(parseOptions(storeOptionTable, { ...input, envPrefix: 'ETCD_' }));
}
