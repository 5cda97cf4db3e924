/** A mutex for async tasks: it runs the tasks one after another, in the order in which they were submitted. */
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
