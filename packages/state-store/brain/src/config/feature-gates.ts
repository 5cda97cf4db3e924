/** `--feature-gates`: those of etcd 3.7 are known, and some of them change something here. */

/** Features that are off unless their gate is on. All of them are alpha. */
export const gates = ['InitialCorruptCheck', 'CompactHashCheck'] as const;
export type Gate = (typeof gates)[number];

/**
 * These gates change nothing here: members checkpoint leases and answer renewals at once, a defragmentation blocks no
 * request, there is one kind of write transaction and of request, and peers are called from the address that the system
 * picks.
 */
const idleGates: readonly string[] = [
  'FastLeaseKeepAlive',
  'LeaseCheckpoint',
  'LeaseCheckpointPersist',
  'PriorityRequest',
  'SetMemberLocalAddr',
  'StopGRPCServiceOnDefrag',
  'TxnModeWriteWithSharedBuffer',
  // Both beta features are among these.
  'AllBeta',
];

/** Sets every alpha gate that the flag does not name itself, whatever the order. */
const allAlpha = 'AllAlpha';

const booleans: ReadonlyMap<string, boolean> = new Map([
  ...['1', 't', 'T', 'true', 'True', 'TRUE'].map((word) => [word, true] as const),
  ...['0', 'f', 'F', 'false', 'False', 'FALSE'].map((word) => [word, false] as const),
]);

const known: readonly string[] = [...gates, ...idleGates, allAlpha];

export const gatesHelp =
  `Feature gates, as NAME=true,… (all off by default): ${gates.join(', ')}, or ${allAlpha} for both; ` +
  'the other gates of etcd 3.7 are accepted and ignored';

export interface FeatureGates {
  readonly on: ReadonlySet<Gate>;
  /** The gates that the flag named and that have no effect here. */
  readonly idle: readonly string[];
}

/** Reads `NAME=true,NAME=false,…`, or returns its problem. When a gate is named twice, the last value counts. */
export function parseGates(text: string): FeatureGates | string {
  const given = new Map<string, boolean>();
  for (const pair of text.split(',').filter((part) => part !== '')) {
    const [name = '', ...words] = pair.split('=').map((part) => part.trim());
    if (!known.includes(name)) return `"${name}" is not one of the feature gates ${known.join(', ')}`;
    const value = booleans.get(words.join('='));
    if (value === undefined) return `"${pair}" must be ${name}=true or ${name}=false`;
    given.set(name, value);
  }
  const isOn = (gate: Gate): boolean => given.get(gate) ?? given.get(allAlpha) ?? false;
  return { on: new Set(gates.filter(isOn)), idle: [...given.keys()].filter((name) => idleGates.includes(name)) };
}
