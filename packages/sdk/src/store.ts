/** `flotilla/store`: a client for the store, and a store that runs inside the program. */
export type * from '@flotilla/store-server/embedded';
export type * from './store/api.ts';
export type * from './store/client/api.ts';
export { connect } from './store/client/connect.ts';
export { startMember, startStore } from './store/embedded.ts';
export { isStoreError } from './store/errors.ts';
export type * from './store/recipes/api.ts';
