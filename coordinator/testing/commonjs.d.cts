// The types of `require("holdfast/testing")`, whose code is shared/client/testing-commonjs.ts.
// With `node16`, TypeScript refuses the types of an ES module in CommonJS, unless they are imported
// in this way.

import type * as Testing from "./cluster.ts" with { "resolution-mode": "import" };

export type ClusterOptions = Testing.ClusterOptions;
export type TestCluster = Testing.TestCluster;
export declare const TestCluster: typeof Testing.TestCluster;
export declare const startCluster: typeof Testing.startCluster;
export declare const advanceClock: typeof Testing.advanceClock;
