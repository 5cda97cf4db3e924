/**
 * Defines the public types of `flotilla/cluster`: the options of `startCluster`, and the cluster object that it
 * returns.
 */
import type { KubeObject } from '@flotilla/api';
import type { ApiClient, ClientFaults } from '@flotilla/api-client';
import type { ControllerDefinition } from '@flotilla/api-client/controller';

export interface StartClusterOptions {
  /** The number of nodes. Default: 1. */
  readonly nodes?: number;
  /**
   * How pods run. With `simulated`, a pod runs no program and is ready as soon as it is scheduled, and the cluster runs
   * in memory in a thread. With `real`, pods run their programs as with `flotilla up`; the cluster then consists of a
   * few processes with a temporary directory, and does not support snapshots. Default: `simulated`.
   */
  readonly pods?: 'simulated' | 'real';
  /**
   * With real pods, set this to let a container whose image is unavailable run the host program that its `command`
   * names. By default, only containers with the image `none` run host programs, and a pod with an unavailable image
   * stays in `ImagePullBackOff`.
   */
  readonly imageFallback?: boolean;
  /**
   * Set this to test failover. The cluster then runs three store members (`store-1` to `store-3`) and two each of
   * `apiserver-N`, `scheduler-N` and `controllers-N`, as separate processes that `kill` can terminate. Such a cluster
   * does not support snapshots. Default: false.
   */
  readonly replicated?: boolean;
}

export interface ReadyOptions {
  /** How long `ready` waits, in milliseconds. Default: 30,000. */
  readonly timeoutMs?: number;
}

/**
 * A way for a simulated pod to fail:
 * - `crash`: its containers exit with code 1, and wait in `CrashLoopBackOff`. With `restartPolicy: Never`, the pod fails.
 * - `unready`: its containers run, but are not ready.
 * - `image-pull`: it is `Pending`, and its containers wait in `ImagePullBackOff`.
 */
export type PodFault = 'crash' | 'unready' | 'image-pull';

/** A replica that `runOperator` has started. Its faults affect its API calls and timers, but not its webhooks. */
export interface OperatorReplica extends ClientFaults {
  /** The name under which this replica holds the Lease. */
  readonly identity: string;
  /**
   * Ends the replica's faults, and shuts it down. Rejects with the code `MISSING_PERMISSION` if its roles did not allow
   * one of its calls.
   */
  stop(): Promise<void>;
}

/** The operations that a test can perform in one namespace. */
export interface Scope {
  /** The namespace's name. */
  readonly name: string;
  /**
   * Creates objects, or updates them to match the manifests. Each argument is a file, a directory, a glob such as
   * `deploy/*.yaml`, or an object. An object without a namespace is created in this scope's namespace.
   */
  apply(...manifests: readonly (string | object)[]): Promise<void>;
  /**
   * Waits until all the named objects are ready, for example
   * `ready('deployment/web', 'job/load', { timeoutMs: 5000 })`. Rejects with the code `NOT_READY` on timeout, or when
   * one of the objects has failed permanently. The error message names what is not ready, and includes the output of
   * `report()`. A custom resource needs a true `Ready` or `Available` condition for its current generation.
   */
  ready(...of: readonly (string | ReadyOptions)[]): Promise<void>;
  /**
   * Returns a diagnostic report to print when a test fails: the pods and why they are not running, the Events, and the
   * last lines of the logs.
   */
  report(): Promise<string>;
  /**
   * Makes simulated pods fail: the pod of that name, or all present and future pods with these labels. Resolves, once
   * none of them is ready, with the function that ends the fault.
   */
  failPods(pods: string | Readonly<Record<string, string>>, fault: PodFault): Promise<() => Promise<void>>;
}

/** A namespace that was created for one test. */
export interface TestNamespace extends Scope {
  /** Deletes the namespace with all its objects, and waits until the deletion is complete. */
  delete(): Promise<void>;
  /** Like `delete`, for `await using`. */
  [Symbol.asyncDispose](): Promise<void>;
}

/** Identifies a snapshot of all objects in a cluster. Pass it to `restore` to return to that state. */
export interface ClusterSnapshot {
  readonly id: number;
}

/**
 * A running test cluster. If it is not closed earlier, it stops when this process exits. The methods from `Scope`
 * operate in the namespace `default`.
 */
export interface Cluster extends Scope {
  /** The URL of the API server, as `https://127.0.0.1:PORT`. */
  readonly server: string;
  /**
   * The content of a kubeconfig file with administrator credentials, for use with kubectl or any other Kubernetes
   * client.
   */
  readonly kubeconfig: string;
  /** A typed client for the cluster, as exported by `flotilla/client`. */
  readonly client: ApiClient;
  /**
   * Creates a namespace, and waits until pods can be created in it. The default name is `test-` followed by a random
   * suffix.
   */
  namespace(name?: string): Promise<TestNamespace>;
  /**
   * Applies an operator's manifests except for the Deployment, and runs one replica in this process as their
   * ServiceAccount. Resolves when the replica serves its webhooks. Call it again for another replica. `leaseNamespace`
   * defaults to `default` instead of `kube-system`.
   */
  runOperator<T extends KubeObject, Watched extends readonly KubeObject[] = []>(
    operator: ControllerDefinition<T, Watched>,
  ): Promise<OperatorReplica>;
  /**
   * Makes a simulated node die. Resolves, once its `Ready` condition is `Unknown`, with the function that revives it.
   */
  failNode(name: string): Promise<() => Promise<void>>;
  /**
   * Takes a snapshot of all objects, for a later `restore`. Rejects with the code `NOT_SUPPORTED` if the cluster has
   * real pods or is replicated.
   */
  snapshot(): Promise<ClusterSnapshot>;
  /** Restores all objects to their state in the snapshot. */
  restore(snapshot: ClusterSnapshot): Promise<void>;
  /**
   * Waits until an election has a working leader, and returns the leader's name. `election` is `store`, `scheduler`,
   * `controllers`, or the name of your own election. Rejects with the code `NO_LEADER` after two minutes, and with
   * `NOT_SUPPORTED` unless the cluster is `replicated`.
   */
  leader(election: string): Promise<string>;
  /**
   * Kills one of the cluster's processes, such as `store-2` or `apiserver-1`, with SIGKILL. It stays down until
   * `restart` is called. Rejects with the code `NO_SUCH_PROCESS` if the name is unknown, and with `NOT_SUPPORTED`
   * unless the cluster is `replicated`.
   */
  kill(name: string): Promise<void>;
  /**
   * Restarts a killed process with its previous data and ports, and resolves when it is ready. A store member becomes
   * ready only once the store has a quorum. Rejects with the code `COMPONENT_RUNNING` if the process is still running.
   */
  restart(name: string): Promise<void>;
  /**
   * Stops the operators and the cluster, and removes all its data. It is safe to call more than once. Rejects if an
   * operator's `stop` does.
   */
  close(): Promise<void>;
  /** Like `close`, for `await using`. */
  [Symbol.asyncDispose](): Promise<void>;
}
