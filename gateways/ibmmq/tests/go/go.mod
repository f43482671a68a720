module phalanx.test/ibmmq

go 1.27.0

require phalanx.test/harness v0.0.0

replace phalanx.test/harness => ../../../../testing/harness/go
