/**
 * Why a pod can't go somewhere. Being unschedulable is an outcome of a cycle, never an error: an exception of a plugin is a bug.
 */

export interface Rejection {
  /**
   * The texts after "0/3 nodes are available: 3 …", one for each cause. The texts are constant, so that causes can be
   * counted; a node with two causes counts under both.
   */
  readonly reasons: readonly string[];
  /**
   * Whether evicting pods could change the result. If not, as for a node with the wrong name, preemption skips the
   * node.
   */
  readonly resolvable: boolean;
  /** The missing amounts, if the cause is insufficient resources; used to explain a pending pod. */
  readonly shortfalls?: readonly Shortfall[];
  /**
   * The change that would make the pod fit. The text follows "Node a comes closest: " in the explanation of a pending
   * pod.
   */
  readonly remedy?: string;
}

export interface Shortfall {
  readonly resource: string;
  /** The missing amount: cpu in thousandths, everything else in whole units. */
  readonly missing: number;
}

/** A node's rejection, with the plugin that issued it. */
export interface PluginRejection {
  /** The plugin's name. */
  readonly plugin: string;
  readonly rejection: Rejection;
}

/** The rejections of one cycle. */
export interface Diagnosis {
  /** `0/N nodes are available: …` */
  readonly message: string;
  /** The plugins whose events may requeue the pod. */
  readonly rejectedBy: ReadonlySet<string>;
  /** Row → rejection; undefined for rows that are not candidates. */
  readonly rejections: readonly (PluginRejection | undefined)[];
}
