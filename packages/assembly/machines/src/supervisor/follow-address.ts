/**
 * Switches a machine to a new IP address when its old one is permanently gone. A floating address, such as one managed
 * by keepalived, must never be adopted, because it will move to another machine. `addresses.json` records the history
 * that distinguishes the two cases, and survives reboots.
 */
import { existsSync, readFileSync } from 'node:fs';
import { networkInterfaces } from 'node:os';
import { isDeepStrictEqual } from 'node:util';
import { errorMessageOf, isInRanges, isRecord, shellWord, repeat } from '@flotilla/base';
import { type MachineRecord, type StateDirectory, writeMachineRecord } from '@flotilla/cluster';
import { replaceFile } from '@flotilla/base/atomic-file';
import { type MachineContext, requireRecord } from '../context.ts';
import { type AssignedAddress, assignedAddresses, successorInterface } from '../system/addresses.ts';
import { resumedCluster } from './read-spec.ts';

export interface AddressHistory {
  /**
   * The machine's own address, to which this history applies. If the machine's address differs, for example after a
   * change of `--address`, the history is discarded.
   */
  readonly address: string;
  /** The prefix length of the machine's address. Absent until the address has been observed on an interface. */
  readonly prefixLength?: number;
  /** The other addresses that the machine has had at the same time as its own address, newest last. */
  readonly companions: readonly string[];
  /**
   * The machine's previous address. It is kept if the switch to `address` may have been a mistake, so that the machine
   * can switch back.
   */
  readonly former?: Pick<AssignedAddress, 'address' | 'prefixLength'>;
}

interface Situation {
  /** The machine's current addresses, excluding the cluster's virtual address and those in the cluster's ranges. */
  readonly present: readonly AssignedAddress[];
  /** The network interface on which a replacement address may appear. */
  readonly link: string | undefined;
  /** How long the machine's own address has been missing. */
  readonly goneForMs: number;
}

const checkEveryMs = 2_000;
/**
 * How long the machine waits for its old IP address to return before it adopts a new static address. It waits because
 * the new one might be a floating address that has just moved to this machine.
 */
const staticWaitMs = 15_000;
const companionsMax = 64;

/** Returns the address that the machine should use now, or undefined if it must keep waiting for one. */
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
  // A /32 address usually indicates a floating address, but some clouds assign /32 addresses by DHCP. So accept a DHCP
  // /32 if the prefix length of the machine's previous address is unknown.
  return fresh.find((one) => !looksFloating(one) || (one.isDynamic && history.prefixLength === undefined));
}

/** Returns the address history, updated with the observation that the machine now uses `own` as its address. */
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
  /**
   * Waits until the machine has a usable address, and updates the machine record if the address has changed.
   * @returns the machine record, or undefined if the context's signal was aborted first
   */
  awaitAddress(): Promise<MachineRecord | undefined>;
  /** Resolves when the machine should use another address, or when the signal is aborted. */
  untilChanged(record: MachineRecord, signal: AbortSignal): Promise<void>;
}

export function createAddressFollower(context: MachineContext): AddressFollower {
  const { state, clock, report } = context;
  let history = readHistory(state);
  let goneForMs = 0;
  /** The last message that was reported while the address was missing. It is kept to avoid repeating the message. */
  let told: string | undefined;

  const remember = (own: AssignedAddress, present: readonly AssignedAddress[]): void => {
    const next = history && nextHistory(history, own, present);
    if (isDeepStrictEqual(next, history)) return;
    history = next;
    try {
      replaceFile(state.addresses, `${JSON.stringify(next)}\n`, { flush: true });
    } catch (error) {
      // The error is only reported, because a full disk must not stop the machine.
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
      let found: MachineRecord | undefined;
      const settle = async (): Promise<MachineRecord | undefined> => {
        const record = requireRecord(state);
        const { own, present } = await look(record);
        if (!own) return undefined;
        if (own.address === record.address) return record;
        report(`this machine's address has changed from ${record.address} to ${own.address}`);
        const moved = { ...record, address: own.address, interface: own.interface };
        writeMachineRecord(state, { ...moved, initialCluster: resumedCluster(moved) });
        remember(own, present);
        goneForMs = 0;
        return requireRecord(state);
      };
      const options = { clock, signal: context.signal, periodMs: checkEveryMs };
      await repeat(async () => {
        found = await settle();
        return found && 'stop';
      }, options);
      return found;
    },
    async untilChanged(record, signal) {
      let settled: string | undefined;
      const check = async () => {
        // This cheap comparison comes first because it spawns no child process, unlike the full check in `look`.
        const now = summarizeAddresses(record);
        if (now === settled) return undefined;
        const { own } = await look(record);
        if (own && own.address !== record.address) return 'stop' as const;
        settled = own && now;
        return undefined;
      };
      await repeat(check, { clock, signal, periodMs: checkEveryMs });
    },
  };
}

function isClusters(address: string, { settings }: MachineRecord): boolean {
  return address === settings.virtualAddress || isInRanges(address, [settings.podCidr, settings.serviceCidr]);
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
  return `${waiting}. ${first.address} may be a floating address: if it is this machine's own, run \`flotilla ${shellWord(record.origin)}\` again with --address ${first.address}`;
}

/**
 * Reads the address history. Returns undefined if the file is missing or corrupt, because the machine can run without
 * the history.
 */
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
