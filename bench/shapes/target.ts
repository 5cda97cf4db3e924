/**
 * The interface between the judge and what it judges. A target, such as the store, generates shapes. A shape is a state
 * and a load on that state, and runs at a usual size and at ten times that.
 *
 * Exactly one quantity of a shape may grow with the factor. Ten times the watchers that each receive ten times the
 * events would rightly cost a hundred times as much.
 */
import type { Teardown } from '#support/cluster.js';
import type { Dice } from './dice.ts';

export type Side = 'flotilla' | 'peer';
/** The multiple of a shape's usual size. */
export type Factor = 1 | 10;

export interface Target<S extends Site = Site> {
  /** The same dice must give the same shape, and the shape must not roll them later. */
  generate(dice: Dice): Shape<S>;
  /** Starts the servers of one side, without data, and waits until they serve. */
  start(scope: Teardown, launch: Launch): Promise<S>;
}

export interface Launch {
  readonly side: Side;
  /** Returns the words to put before a server's command, which confine the server of this name to the memory limit. */
  readonly launcherFor: (server: string) => readonly string[];
}

/** The running servers of one side. */
export interface Site {
  /** The processes that are measured. None of them may end. */
  pids(): readonly number[];
  /** Returns the bystander for the next load. */
  bystander(): Promise<Bystander>;
  /** @throws Error if the servers don't serve, or if their leader has changed since they started */
  check(): Promise<void>;
  /**
   * Kills the servers, starts them again, and waits until they serve. It is the last use of a site.
   * @throws Error if they don't come back
   */
  restart(): Promise<void>;
}

/** A client that sends small requests during the load. It runs in a thread of its own, so the load can't delay it. */
export interface Bystander {
  /** The URL of a compiled module that exports `connect: ConnectBystander`. */
  readonly module: string;
  /** The argument of `connect`. It is copied to the thread, where Buffers arrive as Uint8Arrays. */
  readonly options: unknown;
}

/** Connects to the servers, and returns a function that sends one small request. */
export type ConnectBystander<Options> = (options: Options) => Promise<() => Promise<unknown>>;

export interface State<S extends Site = Site> {
  /** Shapes share their servers if their states have the same name, and their memory limits are equal. */
  readonly name: string;
  fill(site: S, factor: Factor): Promise<void>;
}

/**
 * Sends the measured requests, and resolves with a few words about the answers, such as "200, 12 MiB". A refusal that
 * the protocol allows is an answer. The load must throw if an answer is wrong.
 */
export type Load = () => Promise<string>;

export interface Shape<S extends Site = Site> {
  readonly description: string;
  readonly state: State<S>;
  /** True if the load leaves the state unfit for other shapes. The servers are then not used again. */
  readonly spoilsState?: boolean;
  /** True if the load is one write with many effects. A bystander may then wait for as long as the peer computes. */
  readonly isOneLargeWrite?: boolean;
  /** The memory limit of each of Flotilla's servers. */
  memoryLimitMiB(factor: Factor): number;
  /** Does what is not measured, and returns what is. `scope` closes after the measurement, or at its time limit. */
  prepare(site: S, factor: Factor, scope: Teardown): Promise<Load>;
}
