/** Imitates a release of Node that lacks the internals on which `shared-read-buffer.ts` relies. */
import type { Socket } from 'node:net';

export function hideReadInternals(socket: Socket): Socket {
  for (const field of Object.getOwnPropertySymbols(socket))
    if (field.description === 'kBuffer') Reflect.deleteProperty(socket, field);
  return socket;
}
