/** Reads the reports of the programs that prepare a container's place (see `Program.reportsStart`). */
import { Readable, type Writable } from 'node:stream';
import { OperatingError, assert } from '@flotilla/base';

/** More than any message that explains something. */
const reportMaxBytes = 64 << 10;

/** Resolves when the program begins. @throws OperatingError `INVALID_CONTAINER` with the report of what went wrong */
export async function programBegan(report: Readable | Writable | null | undefined): Promise<void> {
  assert(report instanceof Readable, 'file descriptor 3 is a pipe');
  let text = '';
  for await (const chunk of report as AsyncIterable<Buffer>) {
    text += chunk.toString();
    // Leaving the loop closes the pipe, which processes of the container's own hold open as long as they run.
    if (text.endsWith('\0')) return;
    if (text.length > reportMaxBytes) break;
  }
  throw new OperatingError('INVALID_CONTAINER', text.trim() || 'the container was ended before its program began');
}
