/**
 * Follows the machine to another address when its own is gone for good. A floating address, such as one of keepalived, must never become
 * the machine's own: it will move on to another machine. `addresses.json` remembers what tells the two apart, also across a reboot.
 */
import { existsSync, readFileSync } from 'node:fs';
import { networkInterfaces } from 'node:os';
import { isDeepStrictEqual } from 'node:util';
import { errorMessageOf, isInRanges, isRecord, sleep } from '@flotilla/base';
import { type MachineRecord, type StateDirectory, replaceFile, writeMachineRecord } from '@flotilla/cluster';
import { type MachineContext, requireRecord } from '../context.ts';
import { type AssignedAddress, assignedAddresses, successorInterface } from '../system/addresses.ts';
import { resumedCluster } from './read-spec.ts';

export interface AddressHistory {
  /** The machine's own address. The history of any other address is void, as after `--address` has changed it. */
  readonly address: string;
  /** Absent until the address has been seen. */
  readonly prefixLength?: number;
  /** The addresses that the machine has had at the same time as its own, the newest last. */
  readonly companions: readonly string[];
  /** The address before `address`, if the change may have been a mistake. */
  readonly former?: Pick<AssignedAddress, 'address' | 'prefixLength'>;
}

interface Situation {
  /** The machine's addresses, without the virtual address and those of the pod network. */
  readonly present: readonly AssignedAddress[];
  /** The interface on which a successor may appear. */
  readonly link: string | undefined;
  /** How long the machine's own address has been missing. */
  readonly goneForMs: number;
}

const checkEveryMs = 2_000;
/** A static address may be a floating one that has just arrived, so the machine first waits this long for its own. */
const staticWaitMs = 15_000;
const companionsMax = 64;

/** Returns the address that the machine should use now; undefined while it has to wait for one. */
export function chooseOwnAddress(history: AddressHistory, situation: Situation): AssignedAddress | undefined {
  const { present, link, goneForMs } = situation;
  const { former, companions } = history;
  const known =
    present.find((one) => one.address === former?.address && one.prefixLength === former.prefixLength) ??
    present.find((one) => one.address === history.address);
  if (known) return known;
  const fresh = present.filter((one) => one.interface === link && !companions.includes(one.address));
  const looksFloating = ({ prefixLength }: AssignedAddress): boolean =>
    prefixLength === 32 && history.prefixLength !== 32;
  const leased = fresh.find((one) => one.isDynamic && !looksFloating(one));
  if (leased || goneForMs < staticWaitMs) return leased;
  // Some clouds lease addresses with a prefix of 32 bits, and a machine that was just upgraded may not know its own prefix.
  return fresh.find((one) => !looksFloating(one) || (one.isDynamic && history.prefixLength === undefined));
}

/** Returns the history after the machine has been seen with `own` as its address. */
export function nextHistory(
  history: AddressHistory,
  own: AssignedAddress,
  present: readonly AssignedAddress[],
): AddressHistory {
  const { address, prefixLength } = own;
  const seen = [...new Set([...history.companions, ...present.map((one) => one.address)])];
  const next = { address, prefixLength, companions: seen.filter((one) => one !== address).slice(-companionsMax) };
  if (address === history.address) return { ...history, ...next };
  if (own.isDynamic || address === history.former?.address) return next;
  return { ...next, former: { address: history.address, prefixLength: history.prefixLength ?? prefixLength } };
}

export interface AddressFollower {
  /** Waits until the machine has an address, and records it. @returns undefined if the context's signal was aborted first */
  awaitAddress(): Promise<MachineRecord | undefined>;
  /** Resolves when the machine should use another address, or when the signal is aborted. */
  untilChanged(record: MachineRecord, signal: AbortSignal): Promise<void>;
}

export function createAddressFollower(context: MachineContext): AddressFollower {
  const { state, clock, report } = context;
  let history = readHistory(state);
  let goneForMs = 0;
  /** The last thing that the user was told while the address was missing. */
  let told: string | undefined;

  const remember = (own: AssignedAddress, present: readonly AssignedAddress[]): void => {
    const next = history && nextHistory(history, own, present);
    if (isDeepStrictEqual(next, history)) return;
    history = next;
    try {
      replaceFile(state.addresses, `${JSON.stringify(next)}\n`, { flush: true });
    } catch (error) {
      // A full disk must not stop the machine.
      report(`failed to write ${state.addresses}: ${errorMessageOf(error)}`);
    }
  };
  const look = async (record: MachineRecord) => {
    if (history?.address !== record.address) history = { address: record.address, companions: [] };
    const present = (await assignedAddresses()).filter(({ address }) => !isClusters(address, record));
    const hasOwn = present.some(({ address }) => address === record.address);
    const link = hasOwn ? undefined : await successorInterface(record.interface);
    const own = chooseOwnAddress(history, { present, link, goneForMs });
    if (own?.address === record.address) remember(own, present);
    goneForMs = hasOwn ? 0 : goneForMs + checkEveryMs;
    const text = own ? undefined : describeWait(record, present, history);
    if (text !== undefined && text !== told) report(text);
    if (hasOwn && told !== undefined) report(`the address ${record.address} is back`);
    told = text;
    return { own, present };
  };

  return {
    async awaitAddress() {
      for (; !context.signal.aborted; await sleep(clock, checkEveryMs, context.signal)) {
        const record = requireRecord(state);
        const { own, present } = await look(record);
        if (!own) continue;
        if (own.address === record.address) return record;
        report(`this machine's address has changed from ${record.address} to ${own.address}`);
        const moved = { ...record, address: own.address, interface: own.interface };
        writeMachineRecord(state, { ...moved, initialCluster: resumedCluster(moved) });
        remember(own, present);
        goneForMs = 0;
        return requireRecord(state);
      }
      return undefined;
    },
    async untilChanged(record, signal) {
      for (let settled: string | undefined; !signal.aborted; await sleep(clock, checkEveryMs, signal)) {
        // This check starts no process.
        const now = summarizeAddresses(record);
        if (now === settled) continue;
        const { own } = await look(record);
        if (own && own.address !== record.address) return;
        settled = own && now;
      }
    },
  };
}

function isClusters(address: string, { settings }: MachineRecord): boolean {
  return address === settings.virtualAddress || isInRanges(address, [settings.podCidr]);
}

function summarizeAddresses(record: MachineRecord): string {
  const all = Object.values(networkInterfaces()).flatMap((infos = []) => infos);
  return all.flatMap(({ family, address }) => (family !== 'IPv4' || isClusters(address, record) ? [] : address)).join();
}

function describeWait(record: MachineRecord, present: readonly AssignedAddress[], history: AddressHistory): string {
  const waiting = `waiting for an address on ${record.interface}, which had ${record.address}`;
  const passedOver = present
    .filter((one) => one.interface === record.interface)
    .filter(({ address, prefixLength }) => history.companions.includes(address) || prefixLength === 32);
  const [first] = passedOver;
  if (!first) return waiting;
  return `${waiting}. ${first.address} may be a floating address: if it is this machine's own, run \`flotilla ${record.origin}\` again with --address ${first.address}`;
}

/** A file that is missing or damaged costs only what it remembered. */
function readHistory({ addresses: file }: StateDirectory): AddressHistory | undefined {
  try {
    const content: unknown = existsSync(file) ? JSON.parse(readFileSync(file, 'utf8')) : undefined;
    return isHistory(content) ? content : undefined;
  } catch (error) {
    if (error instanceof SyntaxError) return undefined;
    throw error;
  }
}

function isHistory(content: unknown): content is AddressHistory {
  return isRecord(content) && typeof content['address'] === 'string' && Array.isArray(content['companions']);
}
