/** Defines the flags that enable corruption checks, with the same names and defaults as in etcd. */
import { durationMs, durationProblem } from '@flotilla/base';
import type { OptionTable, OptionValues } from '@flotilla/base';
import { type Gate, gatesHelp, parseGates } from './feature-gates.ts';

export const corruptionOptionTable = {
  'corrupt-check-time': {
    kind: 'string',
    default: '0s',
    check: durationProblem,
    placeholder: 'DURATION',
    help: 'Interval between cluster corruption checks; 0s disables them',
  },
  'compact-hash-check-time': {
    kind: 'string',
    default: '1m0s',
    check: durationProblem,
    placeholder: 'DURATION',
    help: 'Interval between compaction hash checks; needs the CompactHashCheck feature gate',
  },
  'feature-gates': {
    kind: 'string',
    default: '',
    check(value) {
      const parsed = parseGates(value);
      return typeof parsed === 'string' ? parsed : undefined;
    },
    help: gatesHelp,
    placeholder: 'NAME=BOOL,…',
  },
} as const satisfies OptionTable;

/** Which corruption checks run. The `…Ms` fields are intervals in milliseconds, where 0 disables the check. */
export interface CorruptionSettings {
  readonly atStart: boolean;
  readonly everythingMs: number;
  readonly compactedMs: number;
}

export function corruptionSettings(values: OptionValues<typeof corruptionOptionTable>): CorruptionSettings {
  const gates = parseGates(values['feature-gates']);
  const isOn = (gate: Gate): boolean => typeof gates !== 'string' && gates.on.has(gate);
  return {
    atStart: isOn('InitialCorruptCheck'),
    everythingMs: durationMs(values['corrupt-check-time']) ?? 0,
    compactedMs: isOn('CompactHashCheck') ? (durationMs(values['compact-hash-check-time']) ?? 0) : 0,
  };
}
