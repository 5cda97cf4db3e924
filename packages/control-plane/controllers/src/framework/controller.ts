/**
 * The shape that all controllers have. A controller is a folder whose `index.ts` exports a `ControllerDefinition`: its
 * name, how many workers it has, what it reads, and `register`, which maps changes to keys and returns the function
 * that reconciles one key.
 *
 * Rules for a reconcile: it reads only its key and the caches, computes the difference, and writes it. It may run
 * twice, late, or for the first time after a crash. Any memory of its own writes lasts only for one leader's term.
 */
import type { KubeObject } from '@flotilla/api';
import type { ApiClient, EventRecorder, Reconcile, ResourceType, WorkQueue } from '@flotilla/api-client';
import type { Clock, Logger, Randomness } from '@flotilla/base';
import type { Caches } from '../caches/caches.ts';
import type { EveryResource } from '../caches/every-resource.ts';
import type { ControllerMetrics } from './metrics.ts';
import type { ControllerSettings } from './settings.ts';

/** `outdated` is the state before an update. The keys that it concerned must be reconciled too. */
export type Change = 'added' | 'updated' | 'outdated' | 'deleted';

/** Returns the keys to reconcile after a change of the object. */
export type Concerns<T extends KubeObject> = (object: T, change: Change) => Iterable<string>;

/** Ways to spare a controller work. They decide when a key is reconciled, never what the result is. */
export interface Pacing<T extends KubeObject> {
  /** Whether an update can change the result of a reconcile. Default: each can. */
  readonly matters?: (old: T, object: T) => boolean;
  /** Whether the object asks for new work. Its keys then wait in the queue's backlog, behind the work in progress. */
  readonly isNewWork?: (object: T) => boolean;
  /** How long a key waits for more changes, in milliseconds. For keys whose reconcile is long. Default: 0. */
  readonly delayMsOf?: (key: string) => number;
}

export interface ControllerContext {
  /** The term's client: its writes carry the fence. It may have no more rights than the controller's ServiceAccount. */
  readonly client: ApiClient;
  /** Acts as the controller manager itself, which may list everything. */
  readonly manager: ApiClient;
  /** Shared by all controllers; they show the store as of the term's beginning or later. */
  readonly caches: Caches;
  /** The caches of all served resources, for the few controllers that need them all. */
  readonly everyResource: EveryResource;
  readonly recorder: EventRecorder;
  readonly clock: Clock;
  readonly randomness: Randomness;
  readonly logger: Logger;
  readonly settings: ControllerSettings;
  readonly metrics: ControllerMetrics;
  /** The controller's queue, for adding keys that do not come from a change. */
  readonly queue: WorkQueue;
  /**
   * Queues the keys that `concerns` returns for each change of this type, until the term ends. Existing objects count
   * as added. `concerns` sees the existing objects before this call returns, except for pods, which it sees a few at a time afterwards.
   */
  enqueueOn<T extends KubeObject>(type: ResourceType<T>, concerns: Concerns<T>, pacing?: Pacing<T>): void;
  /** Registers a cleanup function that runs when the term ends. */
  atEnd(undo: () => void): void;
}

export interface ControllerDefinition {
  /** Kubernetes' name for it, e.g. `deployment-controller`. */
  readonly name: string;
  /** The account in kube-system whose stock role `system:controller:…` covers its calls. Default: it acts as the manager. */
  readonly serviceAccount?: string;
  /** The source that its Events name, as in Kubernetes. Default: its name. */
  readonly eventSource?: string;
  /** Whether it runs only where `--controllers` names it. */
  readonly isOffByDefault?: boolean;
  readonly workers: number;
  /** Whether the concurrent writes of its workers share calls. Default: false. */
  readonly batchesWrites?: boolean;
  /** The resources whose caches it reads. */
  readonly reads: readonly ResourceType[];
  /** Whether it looks at `everyResource`. */
  readonly readsEverything?: boolean;
  register(context: ControllerContext): Reconcile;
}

/** The reconcile of a controller that has no work with the present settings. */
export const nothingToDo: Reconcile = () => Promise.resolve();
