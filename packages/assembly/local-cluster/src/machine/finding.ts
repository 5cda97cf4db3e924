/** The result of one check of the machine, as `flotilla doctor` shows it and `flotilla up` warns of it. */
export interface Finding {
  readonly found: string;
  /** Absent if nothing is missing. */
  readonly lack?: {
    /** A sentence on what does not work. */
    readonly cost: string;
    /** Lines for a shell. */
    readonly remedy: readonly string[];
  };
}

export function findingOfLack(found: string, cost: string, remedy: readonly string[]): Finding {
  return { found, lack: { cost, remedy } };
}
