/** The options of `flotilla/cluster`, and the cluster that it returns. */
import type { ApiClient } from '@flotilla/api-client';

export interface StartClusterOptions {
  /** How many nodes. Default: 1. */
  readonly nodes?: number;
  /**
   * `simulated`: a pod runs nothing and is ready as soon as it has a node; the cluster is a thread, in memory. `real`: pods run their programs
   * as with `flotilla up`; the cluster is a few processes on a temporary directory, and has no snapshots. Default: `simulated`.
   */
  readonly pods?: 'simulated' | 'real';
  /**
   * With real pods: a container whose image is unavailable runs the host program that its `command` names. Default:
   * only the image `none` does, and other pods wait in `ImagePullBackOff`.
   */
  readonly imageFallback?: boolean;
  /**
   * For tests of a failover: runs three members of the store (`brain-1` to `brain-3`) and two each of `apiserver-N`,
   * `scheduler-N` and `controllers-N`, all as processes that `kill` can end. Such a cluster has no snapshots. Default: false.
   */
  readonly replicated?: boolean;
}

export interface ReadyOptions {
  /** Default: 30,000. */
  readonly timeoutMs?: number;
}

/** One namespace, and what tests do in it. */
export interface Scope {
  /** The namespace's name. */
  readonly name: string;
  /**
   * Creates objects, or changes them to what the manifests say. Each argument is a file, a directory, a pattern such as `deploy/*.yaml`, or an
   * object. An object that names no namespace goes to this one.
   */
  apply(...manifests: readonly (string | object)[]): Promise<void>;
  /**
   * Resolves when all of these are ready: `ready('deployment/web', 'job/load', { timeoutMs: 5000
   * })`. Rejects with the code `NOT_READY` at the timeout, or when one of them has failed for good; the message says
   * what is missing, and has the report below.
   */
  ready(...of: readonly (string | ReadyOptions)[]): Promise<void>;
  /** Pods and why they don't run, events and the last lines of logs: the text to print when a test has failed. */
  report(): Promise<string>;
}

/** A namespace of its own for a test. */
export interface TestNamespace extends Scope {
  /** Deletes the namespace with all that it holds, and waits until it is gone. */
  delete(): Promise<void>;
  /** Like `delete`, for `await using`. */
  [Symbol.asyncDispose](): Promise<void>;
}

/** All objects of a cluster at one moment. */
export interface ClusterSnapshot {
  readonly id: number;
}

/** A cluster that ends with this process at the latest. Its methods work in the namespace `default`. */
export interface Cluster extends Scope {
  /** `https://127.0.0.1:PORT` */
  readonly server: string;
  /** The content of a kubeconfig for the cluster's administrator: kubectl and every client of Kubernetes take it. */
  readonly kubeconfig: string;
  /** The typed client (`flotilla/client`). */
  readonly client: ApiClient;
  /** Makes a namespace, in which pods can be created at once. Default name: `test-` and a random text. */
  namespace(name?: string): Promise<TestNamespace>;
  /** Remembers all objects. Rejects with the code `NOT_SUPPORTED` where pods are real, or the cluster is replicated. */
  snapshot(): Promise<ClusterSnapshot>;
  /** Restores all objects to their state in the snapshot. */
  restore(snapshot: ClusterSnapshot): Promise<void>;
  /**
   * Waits until an election has a working leader, and returns its name. `election` is `store`, `scheduler`, `controllers`, or
   * the name of an election of your own. Rejects with the code `NO_LEADER` after two minutes, and with `NOT_SUPPORTED`
   * unless the cluster is `replicated`.
   */
  leader(election: string): Promise<string>;
  /**
   * Ends a process, such as `brain-2` or `apiserver-1`, with SIGKILL. It stays down until `restart`. Rejects with the code
   * `NO_SUCH_PROCESS`, and with `NOT_SUPPORTED` unless the cluster is `replicated`.
   */
  kill(name: string): Promise<void>;
  /**
   * Starts a killed process again with its data and its ports, and resolves when it is ready. A member is ready only once
   * the store has a quorum. Rejects with the code `COMPONENT_RUNNING` if the process is not down.
   */
  restart(name: string): Promise<void>;
  /** Stops the cluster; nothing of it is left. Idempotent. */
  close(): Promise<void>;
  /** Like `close`, for `await using`. */
  [Symbol.asyncDispose](): Promise<void>;
}
