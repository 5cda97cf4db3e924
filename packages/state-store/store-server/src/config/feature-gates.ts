/** Parses `--feature-gates`. All gates of etcd 3.7 are known, but only some of them have an effect in Flotilla. */
import { parseBoolean } from '@flotilla/base';

/** The feature gates that have an effect. All are alpha and off by default. */
export const gates = ['InitialCorruptCheck', 'CompactHashCheck'] as const;
export type Gate = (typeof gates)[number];

/**
 * The etcd feature gates that are accepted but have no effect. In Flotilla, members always checkpoint leases and answer
 * lease renewals immediately, defragmentation blocks no request, and there is only one write transaction mode and one
 * request priority. `SetMemberLocalAddr` is accepted only if it is off.
 */
const idleGates: readonly string[] = [
  'FastLeaseKeepAlive',
  'LeaseCheckpoint',
  'LeaseCheckpointPersist',
  'PriorityRequest',
  'SetMemberLocalAddr',
  'StopGRPCServiceOnDefrag',
  'TxnModeWriteWithSharedBuffer',
  // AllBeta has no effect either, because both of etcd's beta gates are in this list.
  'AllBeta',
];

/**
 * The name of the pseudo-gate that sets all alpha gates. A gate that the flag names explicitly overrides it, in any
 * order.
 */
const allAlpha = 'AllAlpha';

const known: readonly string[] = [...gates, ...idleGates, allAlpha];

export const gatesHelp =
  `Feature gates, as NAME=true,… (all off by default): ${gates.join(', ')}, or ${allAlpha} for both; ` +
  'the other gates of etcd 3.7 are ignored, except that SetMemberLocalAddr=true is refused';

export interface FeatureGates {
  readonly on: ReadonlySet<Gate>;
  /** The gates that were given in the flag but have no effect in Flotilla. */
  readonly idle: readonly string[];
}

/**
 * Parses `NAME=true,NAME=false,…`. Returns an error message if the text is invalid. If a gate is given twice, the last
 * value wins.
 */
export function parseGates(text: string): FeatureGates | string {
  const given = new Map<string, boolean>();
  for (const pair of text.split(',').filter((part) => part !== '')) {
    const [name = '', ...words] = pair.split('=').map((part) => part.trim());
    if (!known.includes(name)) return `"${name}" is not one of the feature gates ${known.join(', ')}`;
    const value = parseBoolean(words.join('='));
    if (value === undefined) return `"${pair}" must be ${name}=true or ${name}=false`;
    given.set(name, value);
  }
  if (given.get('SetMemberLocalAddr') === true) {
    return 'SetMemberLocalAddr is not supported: the route to a peer decides the source address, so set it there';
  }
  const isOn = (gate: Gate): boolean => given.get(gate) ?? given.get(allAlpha) ?? false;
  return { on: new Set(gates.filter(isOn)), idle: [...given.keys()].filter((name) => idleGates.includes(name)) };
}
