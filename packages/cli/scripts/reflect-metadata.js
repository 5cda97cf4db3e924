/**
 * Imports `reflect-metadata`. The import is in a separate module so that the bundle runs it before the modules that are
 * imported after this one.
 */
import 'reflect-metadata';
