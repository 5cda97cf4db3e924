/** Runs tasks that must not overlap: one after the other, in the order of asking. */
export class Turns {
  #last: Promise<unknown> = Promise.resolve();

  run<T>(work: () => Promise<T>): Promise<T> {
    const turn = this.#last.then(work);
    // The next task runs whether this one failed or not.
    this.#last = turn.then(
      () => undefined,
      () => undefined,
    );
    return turn;
  }
}
