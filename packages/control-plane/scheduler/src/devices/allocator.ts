/**
 * The allocator chooses devices on one node for a pod's unallocated claims. It is a pure function: it changes nothing
 * but the count of remaining work, and gives up when that is spent.
 *
 * It searches depth first, in the same order as Kubernetes: requests in order, each with its first alternative that
 * leads to a solution, and devices in the order of the offer. After a device has led to a dead end, the devices that
 * are interchangeable with it are skipped. Asking for 33 of 32 equal GPUs in separate requests thus takes 33 steps.
 */
import type { resourceV1 as v1 } from '@flotilla/api';
import { type Candidate, type Candidates, type Request, type Supply, findCandidates } from './candidates.ts';
import { exhaustedCapacity } from './capacity.ts';
import type { Device } from './pool.ts';
import { addAmounts } from './usage.ts';

/** An unallocated claim. */
export interface Demand {
  /** The name under which the pod knows the claim, for messages. */
  readonly name: string;
  readonly devices: v1.DeviceClaim;
}

/** A request, or one subrequest of a prioritized list. */
export interface Alternative {
  /** `request`, or `request/subrequest`. */
  readonly name: string;
  /** The position in the prioritized list, or undefined for an exact request. */
  readonly rank: number | undefined;
  readonly request: Request;
  readonly deviceClass: v1.DeviceClass;
}

export interface Choice extends Candidate {
  readonly demand: Demand;
  readonly alternative: Alternative;
}

export type Allocation =
  | { readonly outcome: 'allocated'; readonly choices: readonly Choice[] }
  /** `why` is a sentence without its full stop. `closeness` is higher for a node that came closer to a solution. */
  | { readonly outcome: 'impossible'; readonly why: string; readonly closeness: number }
  | { readonly outcome: 'error'; readonly message: string }
  | { readonly outcome: 'exhausted' };

export interface AllocatorInput extends Supply {
  readonly demands: readonly Demand[];
  /** Has every class that the demands name. */
  readonly classes: ReadonlyMap<string, v1.DeviceClass>;
}

/** Kubernetes' limit on the devices of one claim. */
const devicesPerClaimMax = 32;
/** The number of requests and devices at which the search gives up, because its recursion could overflow the stack. */
const depthMax = 1024;

interface Constraint {
  readonly attribute: string;
  readonly isMatch: boolean;
  readonly valueOn: (device: Device) => string | undefined;
  /** The attribute's values on the devices that were chosen so far. */
  readonly values: string[];
}

interface Option extends Alternative {
  readonly demand: Demand;
  readonly constraints: readonly Constraint[];
  candidates: Candidates | undefined;
}

/** Returns a request as a list of named alternatives. */
export function alternativesOf({
  name,
  exactly,
  firstAvailable = [],
}: v1.DeviceRequest): readonly Omit<Alternative, 'deviceClass'>[] {
  if (exactly) return [{ name, rank: undefined, request: exactly }];
  return firstAvailable.map((request, rank) => ({ name: `${name}/${request.name}`, rank, request }));
}

/** Returns true if a constraint or a configuration with these `requests` applies to an alternative. */
export const appliesTo = (requests: readonly string[] | undefined, name: string): boolean =>
  !requests?.length || requests.some((one) => one === name || name.startsWith(`${one}/`));

/** Returns the options for each request of a demand. */
function optionsOf(demand: Demand, classes: AllocatorInput['classes']): readonly (readonly Option[])[] {
  const { requests, constraints = [] } = demand.devices;
  const states = constraints.map(({ requests: names, matchAttribute, distinctAttribute }) => ({
    names,
    attribute: matchAttribute ?? distinctAttribute ?? '',
    isMatch: matchAttribute !== undefined,
    valueOn: attributeReader(matchAttribute ?? distinctAttribute ?? ''),
    values: [],
  }));
  return requests.map((one) =>
    alternativesOf(one).flatMap(({ name, rank, request }): Option | [] => {
      const deviceClass = classes.get(request.deviceClassName);
      const own = states.filter(({ names }) => appliesTo(names, name));
      return deviceClass ? { name, rank, request, deviceClass, demand, constraints: own, candidates: undefined } : [];
    }),
  );
}

/** Returns a string that is equal for equal values of the same type, or undefined if the device lacks the attribute. */
function attributeOf({ pool, spec: { attributes = {} } }: Device, name: string): string | undefined {
  const isOwn = name.startsWith(`${pool.driver}/`);
  const short = name.slice(pool.driver.length + 1);
  const found = attributes[name] ?? (isOwn && Object.hasOwn(attributes, short) ? attributes[short] : undefined);
  return found && `${found.int}|${found.bool}|${found.version}|${found.string === undefined ? '' : `"${found.string}`}`;
}

function attributeReader(name: string): Constraint['valueOn'] {
  const known = new Map<Device, string | undefined>();
  return (device) => {
    if (!known.has(device)) known.set(device, attributeOf(device, name));
    return known.get(device);
  };
}

const isShareable = ({ spec }: Device): boolean => spec.allowMultipleAllocations === true;
const subjectOf = ({ name, demand }: Option): string => `request ${name} of claim ${demand.name}`;

class Search {
  readonly choices: Choice[] = [];
  error: string | undefined;
  deepest = -1;
  /** The request at which the search failed at its deepest point. */
  #deepestSlot = -1;
  /** The deepest failure of each option. */
  readonly #failures = new Map<Option, { readonly depth: number; readonly why: string }>();
  readonly #input: AllocatorInput;
  /** The options for each request of all demands. */
  readonly #slots: readonly (readonly Option[])[];
  readonly #chosen = new Map<Device, Choice[]>();
  /** Maps a pool's key to the counters that the chosen devices consume. */
  readonly #counters = new Map<string, Map<string, bigint>>();
  #kinds: ReadonlyMap<Device, string> | undefined;

  constructor(input: AllocatorInput) {
    this.#input = input;
    this.#slots = input.demands.flatMap((demand) => optionsOf(demand, input.classes));
  }

  /** Why the search got no further than its deepest point, for each alternative of the request there. */
  get why(): string {
    const whys = (this.#slots[this.#deepestSlot] ?? []).flatMap((option) => this.#failures.get(option)?.why ?? []);
    return [...new Set(whys)].join('; ');
  }

  /** Satisfies the requests from index `slot` on. On failure, the choices are as before the call. */
  fill(slot: number): boolean {
    const options = this.#slots[slot];
    if (!options) return true;
    if (slot + this.choices.length > depthMax) this.#input.work.left = -Infinity;
    for (const option of options) {
      if (this.#isOver()) return false;
      const { list, count, lack, error, classSize } = this.#candidatesOf(option);
      if (lack !== undefined)
        this.#fail(slot, option, () => `${subjectOf(option)} ${lack}`, list.length + classSize / (1 + classSize));
      else if (count > this.#roomIn(option.demand)) {
        this.#fail(
          slot,
          option,
          () => `claim ${option.demand.name} would have more than ${devicesPerClaimMax} devices`,
        );
      } else if (this.#choose(slot, option, count, 0)) return true;
      if (error !== undefined) this.error ??= `${subjectOf(option)}: ${error}`;
    }
    return false;
  }

  #isOver(): boolean {
    return this.#input.work.left-- < 0 || this.error !== undefined;
  }

  #roomIn(demand: Demand): number {
    return devicesPerClaimMax - (this.choices.length - 1 - this.choices.findLastIndex((one) => one.demand !== demand));
  }

  #candidatesOf(option: Option): Candidates {
    return (option.candidates ??= findCandidates(option.request, option.deviceClass, this.#input));
  }

  /** Chooses `count` more of the option's candidates from index `start` on, and then fills the later slots. */
  #choose(slot: number, option: Option, count: number, start: number): boolean {
    if (count === 0) return this.fill(slot + 1);
    const { list } = this.#candidatesOf(option);
    let tried: Set<string> | undefined;
    for (let i = start; i + count <= list.length && !this.#isOver(); i++) {
      const candidate = list[i] as Candidate;
      if (tried?.has(this.#kindOf(candidate.device))) continue;
      const obstacle = this.#obstacleTo(candidate, option);
      if (obstacle !== undefined) {
        this.#fail(slot, option, () => `${subjectOf(option)} can't have ${candidate.device.spec.name}: ${obstacle}`);
        continue;
      }
      this.#count(candidate, option, 1);
      if (this.#choose(slot, option, count - 1, i + 1)) return true;
      this.#count(candidate, option, -1);
      (tried ??= new Set()).add(this.#kindOf(candidate.device));
    }
    return false;
  }

  #obstacleTo({ device, consumption }: Candidate, { request, demand, constraints }: Option): string | undefined {
    const { usage } = this.#input;
    const others = this.#chosen.get(device) ?? [];
    if (isShareable(device)) {
      const stored = usage.of(device)?.consumed;
      const consumed = (name: string): bigint =>
        others.reduce((sum, other) => sum + (other.consumption.get(name)?.nanos ?? 0n), stored?.get(name) ?? 0n);
      const exhausted = exhaustedCapacity(device.spec, consumption, consumed);
      if (exhausted !== undefined) return `the other requests leave too little ${exhausted}`;
    } else {
      const excludes = (other: Choice): boolean =>
        other.demand === demand || (request.adminAccess !== true && other.alternative.request.adminAccess !== true);
      if (others.some(excludes)) return 'another request needs it';
    }
    if (this.#consumesCounters(device)) {
      const { pool } = device;
      const [stored, chosen] = [usage.consumedCounters(pool), this.#counters.get(pool.key)];
      for (const [counter, amount] of device.counters) {
        const consumed = (stored.get(counter) ?? 0n) + (chosen?.get(counter) ?? 0n);
        if (consumed + amount > (pool.counters.get(counter) ?? 0n))
          return `too little is left of the counter ${counter}`;
      }
    }
    for (const { attribute, isMatch, values, valueOn } of constraints) {
      const value = valueOn(device);
      const holds = value !== undefined && (isMatch ? value === (values[0] ?? value) : !values.includes(value));
      if (!holds)
        return `it would break the constraint ${isMatch ? 'matchAttribute' : 'distinctAttribute'}: ${attribute}`;
    }
    return undefined;
  }

  /** Returns true if choosing the device consumes counters. Of a shareable device, only the first share does. */
  #consumesCounters(device: Device): boolean {
    if (device.counters.size === 0) return false;
    return !isShareable(device) || (!this.#input.usage.of(device) && !this.#chosen.get(device)?.length);
  }

  /** Chooses a device (`sign` is 1), or takes back the latest choice (`sign` is -1). */
  #count({ device, consumption }: Candidate, option: Option, sign: 1 | -1): void {
    const chosen = this.#chosen.get(device) ?? [];
    if (sign === -1) {
      for (const list of [this.choices, chosen, ...option.constraints.map(({ values }) => values)]) list.pop();
    }
    if (this.#consumesCounters(device)) {
      const counters = this.#counters.get(device.pool.key) ?? new Map<string, bigint>();
      this.#counters.set(device.pool.key, counters);
      addAmounts(counters, device.counters, sign);
    }
    if (sign === -1) return;
    const choice = { device, consumption, demand: option.demand, alternative: option };
    this.choices.push(choice);
    chosen.push(choice);
    this.#chosen.set(device, chosen);
    for (const { valueOn, values } of option.constraints) values.push(valueOn(device) ?? '');
  }

  /** Returns a string that two devices have in common only if swapping them turns every solution into a solution. */
  #kindOf(device: Device): string {
    if (!this.#kinds) {
      const options = this.#slots.flat();
      const attributes = [...new Set(options.flatMap(({ constraints }) => constraints.map((one) => one.attribute)))];
      const describe = (one: Device): string =>
        isShareable(one)
          ? one.id
          : JSON.stringify([
              one.counters.size > 0 && [one.pool.key, one.spec.consumesCounters],
              attributes.map((name) => attributeOf(one, name)),
            ]);
      const kinds = new Map<Device, string>();
      for (const [i, option] of options.entries()) {
        const { list } = this.#candidatesOf(option);
        this.#input.work.left -= list.length;
        if (this.#isOver()) break;
        for (const { device: one } of list) {
          // With admin access a device can be chosen twice, so its earlier choices distinguish it from the others.
          kinds.set(one, `${kinds.get(one) ?? describe(one)} ${option.request.adminAccess === true ? one.id : i}`);
        }
      }
      this.#kinds = kinds;
    }
    return this.#kinds.get(device) ?? device.id;
  }

  /** @param found credit for the devices that a request has, although they are too few */
  #fail(slot: number, option: Option, describe: () => string, found = 0): void {
    const depth = slot + this.choices.length + found;
    if (depth > (this.#failures.get(option)?.depth ?? -1)) this.#failures.set(option, { depth, why: describe() });
    if (depth > this.deepest) [this.deepest, this.#deepestSlot] = [depth, slot];
  }
}

export function allocate(input: AllocatorInput): Allocation {
  for (const { devices } of input.demands) input.work.left -= devices.requests?.length ?? 0;
  if (input.work.left < 0) return { outcome: 'exhausted' };
  const search = new Search(input);
  if (search.fill(0)) return { outcome: 'allocated', choices: search.choices };
  if (search.error !== undefined) return { outcome: 'error', message: search.error };
  return input.work.left < 0
    ? { outcome: 'exhausted' }
    : { outcome: 'impossible', why: search.why, closeness: search.deepest };
}
