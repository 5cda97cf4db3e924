/** Reads the limit on the number of file descriptors that this process may open. */
import { readFileSync } from 'node:fs';

/** The descriptor limit that is assumed on platforms other than Linux. It is the value of OPEN_MAX on macOS. */
const assumedMaxFileDescriptors = 10_240;

/** Returns the soft limit on open file descriptors. Node raises the soft limit to the hard limit at startup. */
export function maxFileDescriptors(): number {
  const limits = process.platform === 'linux' ? readFileSync('/proc/self/limits', 'utf8') : '';
  return Number(/^Max open files\s+(\d+)/m.exec(limits)?.[1] ?? assumedMaxFileDescriptors);
}
