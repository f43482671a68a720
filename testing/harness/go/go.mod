module phalanx.test/harness

go 1.27.0
