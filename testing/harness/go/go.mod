module phalanx.test/harness

go 1.24
