/** Stores the node's DRA drivers and the claims that they may have prepared, in a file that survives kubelet restarts. */
import { rmSync } from 'node:fs';
import { isRecord, writeFileAtomically } from '@flotilla/base';
import { readJson } from '@flotilla/linux';

export interface ClaimId {
  readonly namespace: string;
  readonly name: string;
  readonly uid: string;
}

export interface PreparedDevice {
  readonly driver: string;
  readonly pool: string;
  readonly name: string;
  /** The claim's requests that the device serves. Empty means all of them. */
  readonly requests: readonly string[];
  readonly cdiDevices: readonly string[];
}

/** A claim is recorded before the first call to a driver, and until all its drivers have released it. */
export interface ClaimRecord extends ClaimId {
  readonly drivers: readonly string[];
  /** Identifies the allocated devices. */
  readonly allocation: string;
  /** Never empty: the last pod stays until the claim is released. */
  readonly podUids: readonly string[];
  /** Absent until all drivers have prepared the claim, and again from the start of its release. */
  readonly devices?: readonly PreparedDevice[] | undefined;
}

interface State {
  /** The drivers that have registered, and whose ResourceSlices have not been wiped since. */
  readonly drivers: readonly string[];
  readonly claims: readonly ClaimRecord[];
}

export interface Checkpoint {
  readonly state: State;
  /** Writes a change atomically and with fsync. If that fails, it throws, and `state` stays as it was. */
  update(change: Partial<State>): void;
}

export function openCheckpoint(file: string): Checkpoint {
  const isState = (value: unknown): value is State =>
    isRecord(value) && Array.isArray(value['drivers']) && Array.isArray(value['claims']);
  let state = readJson(file, isState) ?? { drivers: [], claims: [] };
  return {
    get state() {
      return state;
    },
    update(change) {
      const next = { ...state, ...change };
      // Without the file, the next kubelet does not load the code for DRA.
      if (next.drivers.length + next.claims.length === 0) rmSync(file, { force: true });
      else writeFileAtomically(file, JSON.stringify(next), { flush: true });
      state = next;
    },
  };
}
