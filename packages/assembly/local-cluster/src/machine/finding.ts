/**
 * Defines the result of one check of the machine. `flotilla doctor` shows these results, and `flotilla up` prints
 * warnings from them.
 */
export interface Finding {
  readonly found: string;
  /** Describes the missing feature. Absent if the check found no problem. */
  readonly lack?: {
    /** A sentence that describes what will not work. */
    readonly cost: string;
    /** The shell commands that fix the problem, one per line. */
    readonly remedy: readonly string[];
  };
}

export function findingOfLack(found: string, cost: string, remedy: readonly string[]): Finding {
  return { found, lack: { cost, remedy } };
}
