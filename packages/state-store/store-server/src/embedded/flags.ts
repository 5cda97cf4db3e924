/** Parses the etcd flags that a program passes to `startStore` or `startMember`. */
import { OperatingError, parseOptions } from '@flotilla/base';
import { type StoreOptionValues, storeOptionTable } from '../config/options.ts';
import type { FlagValue } from './options.ts';

/** The flags that both functions derive from their own options. */
const derivedFlags = [
  'name',
  'data-dir',
  'wal-dir',
  'advertise-client-urls',
  'initial-advertise-peer-urls',
  'initial-cluster',
  'initial-cluster-state',
  'founded-marker',
  'peer-url-overrides',
  'log-outputs',
];

interface FlagRules {
  readonly caller: 'startStore' | 'startMember';
  /** Further flags that the program must not set. */
  readonly reserved: readonly string[];
  /** Problems with the other options, to be reported in the same error. */
  readonly problems?: readonly string[];
}

/** @throws OperatingError `INVALID_OPTIONS`, listing every problem. */
export function parseFlags(flags: Readonly<Record<string, FlagValue>>, rules: FlagRules): StoreOptionValues {
  const problems = [...(rules.problems ?? [])];
  const argv: string[] = [];
  for (const [name, value] of Object.entries(flags)) {
    if ([...derivedFlags, ...rules.reserved].includes(name)) problems.push(`flags: ${name} is set by ${rules.caller}`);
    else argv.push(`--${name}=${Array.isArray(value) ? value.join(',') : String(value)}`);
  }
  if (problems.length > 0) throw new OperatingError('INVALID_OPTIONS', problems.join('\n'));
  return parseOptions(storeOptionTable, { argv, env: {} });
}
