/**
 * Detects a peer whose data directory was rolled back or copied. Such a directory has the right incarnation, so the
 * only evidence is a vote or an acknowledgement that the peer has sent to this process, and no longer has. The evidence
 * is kept in memory, because storing it would add a sync to each write.
 */
import type { Message, NodeId } from '@flotilla/raft';
import { idText } from '../log/startup-errors.ts';
import type { LogPosition } from '../transport/transport.ts';

export class Rollbacks {
  readonly #promised = new Map<NodeId, LogPosition>();

  /** Notes the messages that a peer sends only after a sync. */
  observe(messages: readonly Message[]): void {
    for (const message of messages) {
      const lastIndex = message.type === 'appendResponse' && !message.rejected ? message.index : 0;
      if (lastIndex === 0 && !(message.type === 'voteResponse' && message.granted)) continue;
      const position = { term: message.term, lastIndex };
      const known = this.#promised.get(message.from);
      if (!known || isBefore(known, position)) this.#promised.set(message.from, position);
    }
  }

  /** Returns the reason why a connecting peer must stop, or undefined if it still has what it has promised. */
  check(from: NodeId, position: LogPosition): string | undefined {
    const known = this.#promised.get(from);
    if (!known || !isBefore(position, known)) return undefined;
    const promise = known.lastIndex > 0 ? `acknowledged entry ${known.lastIndex}` : 'voted';
    return (
      `the log of member ${idText(from)} ends with entry ${position.lastIndex} in term ${position.term}, but it had ` +
      `${promise} in term ${known.term}: its disk was rolled back`
    );
  }
}

/** A leader of a later term may shorten a log, so indexes are comparable only within one term. */
function isBefore(a: LogPosition, b: LogPosition): boolean {
  return a.term < b.term || (a.term === b.term && a.lastIndex < b.lastIndex);
}
