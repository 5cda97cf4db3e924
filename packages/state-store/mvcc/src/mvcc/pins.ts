/**
 * Tracks the revisions that readers are using. A compaction takes effect for new requests at once, but it discards the
 * versions that a pinned revision needs only after the pin is gone.
 */

export class Pin {
  readonly revision: number;
  /** True once the pinned revision may be gone. Its reader must then stop. */
  isRevoked = false;
  onRevoked: (() => void) | undefined;
  readonly #pins: Pins;

  constructor(pins: Pins, revision: number) {
    this.#pins = pins;
    this.revision = revision;
  }

  release(): void {
    this.#pins.remove(this);
  }
}

export class Pins {
  /** Called after a pin has been released. */
  onReleased: (() => void) | undefined;
  readonly #pins = new Set<Pin>();
  #isClosed = false;

  get size(): number {
    return this.#pins.size;
  }

  /** Pins a revision whose versions have not been discarded. */
  add(revision: number): Pin {
    const pin = new Pin(this, revision);
    if (this.#isClosed) pin.isRevoked = true;
    else this.#pins.add(pin);
    return pin;
  }

  remove(pin: Pin): void {
    if (this.#pins.delete(pin)) this.onReleased?.();
  }

  /** Returns how far a compaction up to `revision` may go for now. */
  limit(revision: number): number {
    let limit = revision;
    for (const pin of this.#pins) limit = Math.min(limit, pin.revision);
    return limit;
  }

  /** Revokes all pins, and all later ones, because the history is about to become unreadable. */
  close(): void {
    this.#isClosed = true;
    this.revokeBelow(Infinity);
  }

  revokeBelow(revision: number): void {
    for (const pin of this.#pins) {
      if (pin.revision >= revision) continue;
      this.#pins.delete(pin);
      pin.isRevoked = true;
      pin.onRevoked?.();
    }
  }
}
