import { type ApiClient, createMemoryServer } from '@flotilla/api-client';

/** Returns the client of an empty API server. It needs every built-in kind, so only this file loads them. */
export const createStandIn = (): ApiClient => createMemoryServer().client();
