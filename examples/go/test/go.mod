// A module of its own, so that a copy of the example does not depend on the harness.
module phalanx.test/example

go 1.27.0

require phalanx.test/harness v0.0.0

replace phalanx.test/harness => ../../../testing/harness/go
