/**
 * The entry point for bundling `@peculiar/x509` into one file. Each import finishes running before the next one starts,
 * so `reflect-metadata`, which the library needs, is imported first.
 */
import './reflect-metadata.js';

export * from '@peculiar/x509';
