package main

import (
	"net/http"
	"net/http/httptest"

	"tailscale.com/client/tailscale/v2"
)

// logging makes the calls of the Terraform resource tailscale_logstream_configuration.
func logging(api *tailscale.LoggingResource) {
	receiver := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer receiver.Close()

	kind := tailscale.LogTypeConfig
	check(api.SetLogstreamConfiguration(ctx, kind, tailscale.SetLogstreamConfigurationRequest{
		DestinationType:     tailscale.LogstreamSplunkEndpoint,
		URL:                 receiver.URL,
		User:                "user",
		Token:               "token",
		UploadPeriodMinutes: 5,
		CompressionFormat:   tailscale.CompressionFormatGzip,
	}))
	equal(*must(api.LogstreamConfiguration(ctx, kind)), tailscale.LogstreamConfiguration{
		LogType:             kind,
		DestinationType:     tailscale.LogstreamSplunkEndpoint,
		URL:                 receiver.URL,
		User:                "user",
		UploadPeriodMinutes: 5,
		CompressionFormat:   tailscale.CompressionFormatGzip,
	})

	bucket := tailscale.SetLogstreamConfigurationRequest{
		DestinationType:      tailscale.LogstreamS3Endpoint,
		URL:                  receiver.URL,
		User:                 "user",
		CompressionFormat:    tailscale.CompressionFormatNone,
		S3Bucket:             "logs",
		S3Region:             "eu-west-1",
		S3KeyPrefix:          "vpn/",
		S3AuthenticationType: tailscale.S3RoleARNAuthentication,
	}
	refused(api.SetLogstreamConfiguration(ctx, kind, bucket), 400)
	bucket.S3AuthenticationType = tailscale.S3AccessKeyAuthentication
	bucket.S3AccessKeyID, bucket.S3SecretAccessKey = "id", "secret"
	check(api.SetLogstreamConfiguration(ctx, kind, bucket))
	equal(*must(api.LogstreamConfiguration(ctx, kind)), tailscale.LogstreamConfiguration{
		LogType:              kind,
		DestinationType:      bucket.DestinationType,
		URL:                  bucket.URL,
		User:                 bucket.User,
		CompressionFormat:    bucket.CompressionFormat,
		S3Bucket:             bucket.S3Bucket,
		S3Region:             bucket.S3Region,
		S3KeyPrefix:          bucket.S3KeyPrefix,
		S3AuthenticationType: bucket.S3AuthenticationType,
		S3AccessKeyID:        bucket.S3AccessKeyID,
	})
	check(api.DeleteLogstreamConfiguration(ctx, kind))
	refused(errorOf(api.LogstreamConfiguration(ctx, kind)), 404)
}
