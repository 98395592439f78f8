#!/usr/bin/env node
require("./index.cjs");
