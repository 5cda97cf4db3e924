import { readFileSync } from 'node:fs';

/** OPEN_MAX of macOS. */
const assumedMaxFileDescriptors = 10_240;

/** The soft limit on open file descriptors, which Node raises to the hard limit when it starts. */
export function maxFileDescriptors(): number {
  const limits = process.platform === 'linux' ? readFileSync('/proc/self/limits', 'utf8') : '';
  return Number(/^Max open files\s+(\d+)/m.exec(limits)?.[1] ?? assumedMaxFileDescriptors);
}
