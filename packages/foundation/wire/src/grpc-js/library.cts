/**
 * Loads `@grpc/grpc-js` on first use, because it and Node's `http2` module are slow to load and most processes never
 * need them.
 */
type Library = typeof import('@grpc/grpc-js', { with: { 'resolution-mode': 'require' } });

const library = (): Library => require('@grpc/grpc-js') as Library;

export = { library };
