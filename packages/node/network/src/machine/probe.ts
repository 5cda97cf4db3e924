/** Asks another node's kernel whether it is there. */
import { type Clock, type Dial, errorCodeOf } from '@flotilla/base';

/** The timeout of one probe. It is long enough for the kernel to retransmit a lost SYN once. */
const timeoutMs = 1_500;
/** The port that is probed (`discard`). Nothing listens at a probe address, so the expected response is a TCP reset. */
const probePort = 9;

/** Returns true if an address, normally a node's probe address, responds to a TCP connection attempt, even with a reset. */
export async function answersProbe(address: string, dial: Dial, clock: Clock, port = probePort): Promise<boolean> {
  const over = new AbortController();
  // The extra 1 ms timer lets the event loop first process a response that arrived while this process was stalled.
  const timer = clock.after(timeoutMs, () => clock.after(1, () => over.abort()));
  try {
    (await dial({ host: address, port }, { signal: over.signal })).destroy();
    return true;
  } catch (error) {
    return errorCodeOf(error) === 'ECONNREFUSED';
  } finally {
    timer.cancel();
  }
}
