/**
 * Defines the types that describe why a pod cannot be placed on a node. An unschedulable pod is a normal outcome of a
 * scheduling cycle, not an error. An exception thrown by a plugin is a bug.
 */

export interface Rejection {
  /**
   * One text for each cause of the rejection, as it appears after the node count in "0/3 nodes are available: 3 …". The
   * texts must be constant so that nodes can be counted by cause. A node with two causes is counted under both.
   */
  readonly reasons: readonly string[];
  /**
   * True if evicting pods from the node could make the pod fit. If false (for example, when the node has the wrong
   * name), preemption skips the node.
   */
  readonly resolvable: boolean;
  /** The missing amounts, if the cause is insufficient resources; used to explain a pending pod. */
  readonly shortfalls?: readonly Shortfall[];
  /**
   * The change that would make the pod fit. The text follows "Node a comes closest: " in the explanation of a pending
   * pod.
   */
  readonly remedy?: string;
  /** The remedy with the highest closeness is reported. Default: 0. @internal */
  readonly closeness?: number;
  /** True if the pod itself is faulty. It then stays pending even if other nodes would accept it. @internal */
  readonly isError?: boolean;
}

export interface Shortfall {
  readonly resource: string;
  /** The missing amount, in millicores for CPU and in whole units for all other resources. */
  readonly missing: number;
}

/** A node's rejection, with the plugin that issued it. */
export interface PluginRejection {
  /** The plugin's name. */
  readonly plugin: string;
  readonly rejection: Rejection;
}

/** Explains why a scheduling cycle found no feasible node. */
export interface Diagnosis {
  /** The summary for the user, in the form `0/N nodes are available: …`. */
  readonly message: string;
  /**
   * The names of the plugins that rejected the pod. Only cluster events that these plugins registered for requeue the
   * pod.
   */
  readonly rejectedBy: ReadonlySet<string>;
  /**
   * The rejection of each node, indexed by the node's row in the node table. The entry is undefined for a row without a
   * Node object.
   */
  readonly rejections: readonly (PluginRejection | undefined)[];
  /** True if one of the rejections is an error. @internal */
  readonly isError?: boolean;
}
