# Only Yarn reads this file. TypeScript 7 does not find packages under Yarn's default, Plug'n'Play.
nodeLinker: node-modules
