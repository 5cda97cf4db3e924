/**
 * Defines the interface that all controllers implement. A controller is a folder whose `index.ts` exports a
 * `ControllerDefinition`: its name, its number of workers, the resources that it reads, and `register`, which maps
 * changes to keys and returns the function that reconciles one key.
 *
 * A reconcile function reads only its key and the caches, computes the difference between desired and actual state, and
 * writes it. It may run twice, late, or for the first time after a crash. Any in-memory record of a controller's own
 * writes lasts only for one leadership term.
 */
import type { KubeObject } from '@flotilla/api';
import type { ApiClient, EventRecorder, Reconcile, ResourceType, WorkQueue } from '@flotilla/api-client';
import type { Clock, Logger, Randomness } from '@flotilla/base';
import type { Caches } from '../caches/caches.ts';
import type { EveryResource } from '../caches/every-resource.ts';
import type { ControllerMetrics } from './metrics.ts';
import type { ControllerSettings } from './settings.ts';

/**
 * The type of change that happened to an object. An update is also reported as `outdated` with the old version of the
 * object, because the keys that the old version mapped to must be reconciled too.
 */
export type Change = 'added' | 'updated' | 'outdated' | 'deleted';

/** Returns the keys to reconcile after a change of the object. */
export type Concerns<T extends KubeObject> = (object: T, change: Change) => Iterable<string>;

/** Options that reduce a controller's work. They affect only when a key is reconciled, never the result. */
export interface Pacing<T extends KubeObject> {
  /**
   * Returns true if an update can change the result of a reconcile. Other updates queue no keys. Default: every update
   * matters.
   */
  readonly matters?: (old: T, object: T) => boolean;
  /**
   * Returns true if the object represents work that has not started yet. Its keys then go to the queue's backlog, which
   * has a lower priority than work in progress.
   */
  readonly isNewWork?: (object: T) => boolean;
  /**
   * Returns how long to delay a key so that further changes are handled in the same reconcile, in milliseconds. Use it
   * for keys that are expensive to reconcile. Default: 0.
   */
  readonly delayMsOf?: (key: string) => number;
}

export interface ControllerContext {
  /**
   * The API client for the current leadership term. Its writes are fenced, so they fail once leadership is lost. It may
   * be limited to the permissions of the controller's ServiceAccount.
   */
  readonly client: ApiClient;
  /** An API client with the identity of the controller manager itself, which is allowed to list every resource. */
  readonly manager: ApiClient;
  /**
   * The informer caches that all controllers share. They are at least as recent as the start of the current leadership
   * term.
   */
  readonly caches: Caches;
  /** The caches of all resources that the API server serves. Only a few controllers need them. */
  readonly everyResource: EveryResource;
  readonly recorder: EventRecorder;
  readonly clock: Clock;
  readonly randomness: Randomness;
  readonly logger: Logger;
  readonly settings: ControllerSettings;
  readonly metrics: ControllerMetrics;
  /** The controller's work queue. Use it directly to add keys that are not triggered by a watch event. */
  readonly queue: WorkQueue;
  /**
   * Queues the keys that `concerns` returns for each change to an object of this resource type, until the leadership
   * term ends. Existing objects count as added. `concerns` sees the existing objects before this call returns, except
   * for pods, which it sees a few at a time afterwards.
   */
  enqueueOn<T extends KubeObject>(type: ResourceType<T>, concerns: Concerns<T>, pacing?: Pacing<T>): void;
  /** Registers a cleanup function that runs when the leadership term ends. */
  atEnd(undo: () => void): void;
}

export interface ControllerDefinition {
  /** The controller's name in Kubernetes, e.g. `deployment-controller`. */
  readonly name: string;
  /**
   * The ServiceAccount in kube-system that the controller runs as. Its built-in role `system:controller:…` permits the
   * controller's requests. Default: the controller uses the controller manager's identity.
   */
  readonly serviceAccount?: string;
  /** The source component in the controller's Events, as in Kubernetes. Default: the controller's name. */
  readonly eventSource?: string;
  /** True if the controller runs only when `--controllers` lists it explicitly. */
  readonly isOffByDefault?: boolean;
  readonly workers: number;
  /** True if concurrent writes of the controller's workers are batched into shared requests. Default: false. */
  readonly batchesWrites?: boolean;
  /** The resources whose caches the controller reads. */
  readonly reads: readonly ResourceType[];
  /** True if the controller uses `everyResource`, the caches of all served resources. */
  readonly readsEverything?: boolean;
  register(context: ControllerContext): Reconcile;
}

/** A no-op reconcile function, for a controller that has nothing to do with the current settings. */
export const nothingToDo: Reconcile = () => Promise.resolve();
